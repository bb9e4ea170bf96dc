package io.keystead;

/** A write may have been applied: at most once, and in part only if it is not atomic. */
public final class OutcomeUnknownException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public OutcomeUnknownException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
