package io.keystead;

import java.util.function.Supplier;

/** Creates the exception that belongs to an error code. */
final class Errors {
    static final String INVALID = "KS1001";
    static final String TOO_LARGE = "KS1003";
    static final String WRONG_CODEC = "KS1004";
    static final String INVALID_CONFIG = "KS1007";
    static final String MISMATCH = "KS2012";
    static final String UNREACHABLE = "KS3003";
    static final String DEADLINE = "KS3007";
    static final String UNKNOWN = "KS3008";
    static final String SESSION_ENDED = "KS3009";
    static final String INTERNAL = "KS9001";

    private Errors() { }

    static KeysteadException of(String code, String cause, String remedy, String place) {
        return switch (code.matches("KS\\d{4}") ? Integer.parseInt(code.substring(2)) : 0) {
            case 1001, 1002, 1003, 1004, 1005, 1006, 1007, 3012, 4005, 7002 ->
                new InvalidRequestException(code, cause, remedy, place);
            case 2001, 2002, 2003, 2006, 2020 -> new NotFoundException(code, cause, remedy, place);
            case 1009, 2004, 2005, 2010, 2011, 2012, 3010, 5006, 6002, 7001, 7004 ->
                new ConflictException(code, cause, remedy, place);
            case 1008, 5007, 6001, 6003, 6004, 6005 -> new DeniedException(code, cause, remedy, place);
            case 2030, 3006, 3011, 3030, 5002, 7003, 7005 -> new ExhaustedException(code, cause, remedy, place);
            case 3001, 3002, 3003, 3004, 3005, 3007, 3013, 3020 -> new UnavailableException(code, cause, remedy, place);
            case 3008, 3009 -> new OutcomeUnknownException(code, cause, remedy, place);
            case 4001, 4002, 4003, 4004, 4006, 4007, 4008, 4009, 4010 -> new TaskException(code, cause, remedy, place);
            default -> new KeysteadException(code, cause, remedy, place);
        };
    }

    static KeysteadException of(String code, String cause, String remedy) {
        return of(code, cause, remedy, "");
    }

    static KeysteadException of(io.keystead.v1.Error error) {
        return of(error.getCode(), error.getWhat(), error.getRemedy(), error.getPlace());
    }

    static KeysteadException invalid(String cause, String remedy) {
        return of(INVALID, cause, remedy);
    }

    static KeysteadException config(String cause, String remedy) {
        return of(INVALID_CONFIG, cause, remedy);
    }

    static KeysteadException invalidToken(String owner) {
        return of("KS7002", "the text is not the token of a " + owner, "pass a token unchanged, or start without one");
    }

    static KeysteadException tooNew(String what) {
        return of("KS2011", what + " is newer than this client", "upgrade the client");
    }

    /** Also restores the thread's interrupt flag. */
    static KeysteadException interrupted() {
        Thread.currentThread().interrupt();
        return of(DEADLINE, "the thread was interrupted", "");
    }

    /** The error of a write that ended with {@code error} after it may have had an effect. */
    static KeysteadException unknownOutcome(KeysteadException error) {
        if (error.code().equals(SESSION_ENDED)) {
            return error;
        }
        String remedy = "the write may have been applied: read the state before you repeat it";
        return of(UNKNOWN, error.cause(), remedy, error.place()).from(error);
    }

    /** Decodes the result of a committed write, whose failure must not look like a refusal. */
    static <T> T afterWrite(Supplier<T> decode) {
        try {
            return decode.get();
        } catch (KeysteadException error) {
            String remedy = "the call took effect, so do not repeat it; correct the result's type";
            throw new UnreadableResultException(error.code(), error.cause(), remedy, error.place()).from(error);
        }
    }
}
