package io.keystead;

import java.util.Objects;

/** Thrown by a task to refuse a request. Its caller gets KS4001 with the code and the message. */
public class TaskRefusal extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final String code;

    public TaskRefusal(String code, String message) {
        super(message);
        this.code = Objects.requireNonNull(code, "code");
    }

    /** The application's own code, such as {@code insufficient-funds}. */
    public final String code() {
        return code;
    }
}
