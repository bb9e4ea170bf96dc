package io.keystead;

import static org.junit.jupiter.api.Assertions.assertTrue;

import io.keystead.functions.Samples;
import io.keystead.functions.ScalarFunction;
import java.util.List;
import org.junit.jupiter.api.Test;

class FunctionSetupTest {
    public static void main(String[] arguments) {
        try {
            Worker.builder("app").function("same", ScalarFunction.of(long.class, long.class, n -> n));
        } catch (InvalidRequestException error) {
            System.out.println(error.getMessage());
        }
    }

    @Test
    void aMissingDependencyOrOptionIsNamed() {
        String main = getClass().getName();
        for (String jar : List.of("arrow-", "arrow-vector", "arrow-memory-unsafe")) {
            String output = Peers.output(Peers.java(jar, Peers.ADD_OPENS, main), "");
            assertTrue(output.startsWith("KS1007") && output.contains("org.apache.arrow:" + jar), output);
        }
        assertTrue(Peers.output(Peers.java(null, main), "").contains(Peers.ADD_OPENS));
    }

    @Test
    void namesMustBeValidAndDiffer() {
        var function = new Samples.Repeat();
        OnePeer.fails("KS1007", () -> Worker.builder("app").function("a-b", function));
        OnePeer.fails("KS1007", () -> Worker.builder("app").function("f", function).function("F", function));
    }
}
