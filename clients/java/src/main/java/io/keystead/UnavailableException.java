package io.keystead;

/** No peer served the request before the timeout or an interrupt. A write was not applied. */
public final class UnavailableException extends KeysteadException {
    private static final long serialVersionUID = 1L;

    public UnavailableException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
