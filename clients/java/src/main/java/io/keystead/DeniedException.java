package io.keystead;

/** The grid refuses the caller, for example because a grant is missing. */
public class DeniedException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public DeniedException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
