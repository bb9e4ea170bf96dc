package io.keystead;

import java.time.Instant;

/** An output of a pipeline, with its event time. The partition and position together are a stable id. */
public record Output<T>(T value, int partition, long position, Instant time) { }
