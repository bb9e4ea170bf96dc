package io.keystead;

import io.keystead.v1.SqlGrpc;
import io.keystead.v1.SqlPingRequest;
import io.keystead.v1.SqlReply;
import io.keystead.v1.SqlRequest;

/**
 * Settings and temporary objects that last from one script to the next. The client holds them, so they survive the
 * loss of any peer. Threads that share a session take turns. A transaction block must begin and end in one script.
 */
public final class SqlSession {
    private final Transport transport;
    private String state = "";

    SqlSession(Transport transport) {
        this.transport = transport;
    }

    /**
     * Runs statements, and returns the result of the last. After an error, the statements before it stay in effect.
     * The client's timeout covers reaching a peer, not running the script.
     *
     * @param parameters the values of $1, $2 and so on
     * @throws OutcomeUnknownException if the script's peer is lost, because a script is never sent twice
     */
    public synchronized SqlResult execute(String script, Object... parameters) {
        var request = SqlRequest.newBuilder().setScript(Text.checked(script)).setSession(state);
        for (Object parameter : parameters) {
            request.addParametersJsonBytes(SqlValues.parameter(parameter));
        }
        String address = transport.retry(false, this::probe);
        Replies<SqlReply> replies = transport.channels().open(address, SqlGrpc.getExecuteMethod(), request.build());
        try {
            for (var reply = replies.next(Deadline.never()); reply != null; reply = replies.next(Deadline.never())) {
                if (reply.getStart().hasSession()) {
                    state = reply.getStart().getSession();
                }
                if (reply.getStart().getLast()) {
                    return new SqlResult(replies, reply.getStart());
                }
            }
        } catch (Failure failure) {
            replies.close();
            throw errorOf(failure);
        }
        throw Errors.invalid("the script has no statement", "pass one");
    }

    /** An outage or a revoked token can end a script at any point, so neither is a refusal. */
    static KeysteadException errorOf(Failure failure) {
        KeysteadException error = failure.error;
        if (failure.inDoubt || error instanceof UnavailableException || error instanceof AuthenticationException) {
            String remedy = "run a query again; check the effects of other statements before you repeat them";
            return Errors.of(Errors.UNKNOWN, error.cause(), remedy, error.place()).from(error);
        }
        return error;
    }

    /** A connection to a dead peer looks open until it is used. */
    private String probe(String address, int millis) throws Failure {
        transport.channels().call(address, SqlGrpc.getPingMethod(), SqlPingRequest.getDefaultInstance(), millis);
        return address;
    }
}
