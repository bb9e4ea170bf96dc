package io.keystead.functions.internal;

import io.keystead.v1.WorkerFailureKind;

/** Fails a whole call, instead of the row at which it was noticed. */
final class CallFailure extends RuntimeException {
    private static final long serialVersionUID = 1L;

    final WorkerFailureKind kind;
    final String code;

    private CallFailure(WorkerFailureKind kind, String code, String message) {
        super(message);
        this.kind = kind;
        this.code = code;
    }

    static CallFailure state(String what, String why) {
        return new CallFailure(
                WorkerFailureKind.WORKER_FAILURE_KIND_STATE, "KS2012", "cannot read the stored " + what + ": " + why);
    }

    static CallFailure tooLarge() {
        return new CallFailure(
                WorkerFailureKind.WORKER_FAILURE_KIND_TOO_LARGE, "KS1003", "the results take more than 16 MiB");
    }

    static CallFailure cancelled() {
        return new CallFailure(WorkerFailureKind.WORKER_FAILURE_KIND_UNSPECIFIED, "KS3003", "the call was cancelled");
    }
}
