package io.keystead;

import java.util.List;
import java.util.Map;
import java.util.stream.LongStream;

/** An output of the built-in pipeline kind tally. */
record Tally(String key, long total) {
    static final Object ONE = Map.of("key", "a", "amount", 1);

    static List<Long> totals(List<Output<Tally>> outputs) {
        return outputs.stream().map(output -> output.value().total()).toList();
    }

    static List<Long> range(long first, long last) {
        return LongStream.rangeClosed(first, last).boxed().toList();
    }
}
