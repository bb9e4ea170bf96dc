package io.keystead;

import java.time.Instant;

/** An entry of a map. Its revision grows with each write, and {@code expires} is null if it never expires. */
public record MapEntry<K, V>(K key, V value, long revision, Instant expires) { }
