package io.keystead.functions;

import java.time.Instant;

/** A timer of a {@link ProcessFunction}. The name is null if it has none. */
public record Timer(String name, Instant time, boolean isEventTime) { }
