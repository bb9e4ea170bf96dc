package io.keystead;

/** An argument, a statement or a setting is wrong. */
public final class InvalidRequestException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public InvalidRequestException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
