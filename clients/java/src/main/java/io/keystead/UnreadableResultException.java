package io.keystead;

/** A write or task was applied, but its result does not fit the requested type. Do not repeat it. */
public final class UnreadableResultException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public UnreadableResultException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
