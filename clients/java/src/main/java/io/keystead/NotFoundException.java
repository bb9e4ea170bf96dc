package io.keystead;

/** The map, task, pipeline or state does not exist. */
public final class NotFoundException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public NotFoundException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
