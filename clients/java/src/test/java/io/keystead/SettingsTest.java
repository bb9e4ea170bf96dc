package io.keystead;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** The checks before connecting. Nothing is dialled. */
class SettingsTest {
    @Test
    void credentialsStayOnLoopbackWithoutTls() {
        String remote = "127.0.0.1.invalid:7401";
        var builder = KeysteadClient.builder().endpoints("localhost:1,[::1]:1").token("t");
        assertEquals("localhost:1", builder.routes().choose(0, remote, ""));
        assertThrows(DeniedException.class, builder.endpoints(remote)::routes);
        assertEquals(List.of(remote), builder.allowPlaintext(true).routes().peers());
    }

    @Test
    void wrongSettingsAreRefusedWithoutQuotingSecrets() {
        var builder = KeysteadClient.builder();
        for (Executable wrong : List.<Executable>of(builder::endpoints, () -> builder.endpoints("u:secret@h:1"),
                () -> builder.endpoints("h"), () -> builder.token("a\nsecret"), () -> builder.password("a:", "secret"),
                () -> builder.fromVariables(Map.of("KEYSTEAD_TOKEN_FILE", "secret")),
                Tls.trusting(Path.of("-----BEGIN secret"))::credentials,
                Tls.trusting(Path.of("pom.xml"))::credentials)) {
            assertFalse(assertThrows(InvalidRequestException.class, wrong).getMessage().contains("secret"));
        }
    }
}
