package io.keystead;

/** The code of a task or pipeline failed. */
public final class TaskException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public TaskException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
