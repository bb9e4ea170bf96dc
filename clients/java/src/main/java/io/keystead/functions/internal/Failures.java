package io.keystead.functions.internal;

import io.keystead.InvalidRequestException;
import io.keystead.KeysteadException;
import io.keystead.v1.WorkerFailure;
import io.keystead.v1.WorkerFailureKind;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.StringJoiner;

/** Describes the errors of users' code and settings. */
public final class Failures {
    private static final int MAX_TEXT_CHARS = 16_384;

    private Failures() { }

    public static <T extends Comparable<T>> void requireRange(String what, T value, T least, T most) {
        if (value.compareTo(least) < 0 || value.compareTo(most) > 0) {
            throw config("the " + what + " is " + value, "choose a value from " + least + " to " + most, null);
        }
    }

    public static WorkerFailure.Builder of(WorkerFailureKind kind, String code, String message) {
        return WorkerFailure.newBuilder().setKind(kind).setCode(cut(code, MAX_TEXT_CHARS))
                .setMessage(cut(message, MAX_TEXT_CHARS));
    }

    public static WorkerFailure.Builder uncaught(Throwable error) {
        StringWriter trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        // The peer keeps little of a trace, and already has the type and the message that it starts with.
        String head = error + System.lineSeparator();
        String frames = trace.toString().substring(trace.toString().startsWith(head) ? head.length() : 0);
        return of(WorkerFailureKind.WORKER_FAILURE_KIND_UNSPECIFIED, error.getClass().getName(), error.getMessage())
                .setTrace(cut(withoutLibrary(frames), MAX_TEXT_CHARS));
    }

    static KeysteadException config(String cause, String remedy, Throwable origin) {
        var error = new InvalidRequestException("KS1007", cause, remedy, "");
        error.initCause(origin);
        return error;
    }

    static String cut(String text, int chars) {
        return text == null ? "" : text.substring(0, Math.min(text.length(), chars));
    }

    /** Leaves out this package, reflection, and the callers of a SQL function. */
    private static String withoutLibrary(String trace) {
        StringJoiner kept = new StringJoiner("\n");
        boolean isCaller = false;
        for (String line : trace.lines().toList()) {
            isCaller = line.startsWith("\tat ") && (isCaller || line.contains(Reply.class.getName() + ".attempt(")
                    || line.contains(UserMethod.class.getName() + ".call("));
            boolean isReflection = line.startsWith("\tat java.base/") && line.contains(".reflect.");
            if (!isCaller && !isReflection && !line.startsWith("\tat " + Failures.class.getPackageName())) {
                kept.add(line);
            }
        }
        return kept.toString();
    }
}
