package io.keystead;

/** A column of a result, with its SQL type, such as {@code DECIMAL(10, 2)}. */
public record Column(String name, String type) { }
