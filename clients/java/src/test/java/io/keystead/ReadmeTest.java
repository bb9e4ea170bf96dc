package io.keystead;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIf;
import org.junit.jupiter.api.io.TempDir;

@EnabledIf("io.keystead.Peers#haveSql")
class ReadmeTest extends OnePeer {
    @Test
    void theExamplesCompileAndRun(@TempDir Path directory) throws IOException {
        List<String> blocks = Pattern.compile("```java( no-run)?\n(.*?)```", Pattern.DOTALL)
                .matcher(Files.readString(Path.of("README.md"))).results()
                .map(block -> block.group(1) == null ? block.group(2) : "if (false) {" + block.group(2) + "}").toList();
        assertFalse(blocks.isEmpty());
        Path source = Files.writeString(directory.resolve("Readme.java"),
                "import io.keystead.*; import java.time.Duration; import java.util.Map;\n"
                + "class Readme { public static void main(String[] arguments) {\n" + String.join("", blocks) + "}}");
        var java = Peers.process(Path.of(System.getProperty("java.home"), "bin", "java").toString(), List.of(
                "-ea", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), source.toString()));
        java.environment().put("KEYSTEAD_ENDPOINT", peers.endpoints());
        Peers.output(java, "");
        assertEquals("900", peers.command("get", "counts", "revenue"));
    }
}
