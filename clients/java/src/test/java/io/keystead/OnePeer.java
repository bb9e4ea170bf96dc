package io.keystead;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Path;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** One peer and a client for all tests of a class, and a fresh name for each test. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class OnePeer {
    Peers peers;
    KeysteadClient grid;
    String name;
    private int tests;

    @BeforeAll
    void start(@TempDir Path directory) {
        peers = new Peers(directory, 1);
        grid = peers.client().connect();
    }

    @BeforeEach
    void rename() {
        name = "t" + ++tests;
    }

    @AfterAll
    void stop() {
        peers.close();
        grid.close();
    }

    GridMap<String, Long> numbers(KeysteadClient client) {
        return client.getOrCreateMap(name, Codec.STRING, Codec.LONG);
    }

    static void fails(String code, Executable call) {
        KeysteadException error = assertThrows(KeysteadException.class, call);
        assertEquals(code, error.code(), error.getMessage());
    }
}
