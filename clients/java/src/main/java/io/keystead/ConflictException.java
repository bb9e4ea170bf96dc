package io.keystead;

/** The request does not fit the grid's present state, or a stored value does not fit its Java type. */
public final class ConflictException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public ConflictException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
