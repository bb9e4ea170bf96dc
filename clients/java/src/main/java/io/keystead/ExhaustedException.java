package io.keystead;

/** A limit of a map, a peer or a pipeline was reached. */
public final class ExhaustedException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public ExhaustedException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
