package io.keystead;

/** The base of all errors from a grid or from this client. */
public class KeysteadException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final String code;
    private final String what;
    private final String remedy;
    private final String place;

    public KeysteadException(String code, String cause, String remedy, String place) {
        super(code + ": " + cause + (place.isEmpty() ? "" : " (" + place + ")")
                + (remedy.isEmpty() ? "" : "; " + remedy));
        this.code = code;
        this.what = cause;
        this.remedy = remedy;
        this.place = place;
    }

    /** A stable code such as {@code KS2001}. */
    public String code() {
        return code;
    }

    /** What happened, as text. {@link #getCause} has the underlying exception, if any. */
    public String cause() {
        return what;
    }

    /** How to fix it; may be empty. */
    public String remedy() {
        return remedy;
    }

    /** The peer, partition, map or option concerned; may be empty. */
    public String place() {
        return place;
    }

    KeysteadException from(Throwable underlying) {
        initCause(underlying);
        return this;
    }
}
