package io.keystead;

/** The token or password is missing, wrong, expired or revoked. */
public final class AuthenticationException extends DeniedException {
    private static final long serialVersionUID = 1L;

    public AuthenticationException(String code, String cause, String remedy, String place) {
        super(code, cause, remedy, place);
    }
}
