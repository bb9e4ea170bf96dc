package io.keystead;

import io.grpc.ChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Objects;

/** How to connect by TLS. A peer's certificate and host name are always verified. */
public final class Tls {
    private final Path ca;
    private final Path certificate;
    private final Path key;

    Tls(Path ca, Path certificate, Path key) {
        if ((certificate == null) != (key == null)) {
            throw Errors.config("a client certificate and its key belong together", "pass both, or neither");
        }
        this.ca = ca;
        this.certificate = certificate;
        this.key = key;
    }

    /** Trusts the authorities of the JVM's trust store. */
    public static Tls systemRoots() {
        return new Tls(null, null, null);
    }

    /** Trusts only the authorities in a PEM file. */
    public static Tls trusting(Path ca) {
        return new Tls(Objects.requireNonNull(ca, "ca"), null, null);
    }

    /** A copy that presents a client certificate. Both files are PEM; the key is unencrypted PKCS #8. */
    public Tls withIdentity(Path certificateFile, Path keyFile) {
        return new Tls(ca, certificateFile, keyFile);
    }

    ChannelCredentials credentials() {
        var builder = TlsChannelCredentials.newBuilder();
        try {
            if (ca != null) {
                builder.trustManager(read(ca, "CERTIFICATE"));
            }
            if (key != null) {
                builder.keyManager(read(certificate, "CERTIFICATE"), read(key, "PRIVATE KEY"));
            }
        } catch (IOException error) {
            throw Errors.config("cannot read a TLS file: " + error, "name a readable PEM file").from(error);
        }
        return builder.build();
    }

    private static InputStream read(Path file, String label) throws IOException {
        String remedy = "name a PEM file, such as `keystead cert` writes";
        // The message must not quote a key.
        if (file.toString().contains("-----BEGIN")) {
            throw Errors.config("a TLS setting is PEM text, not a path", remedy);
        }
        byte[] pem = Files.readAllBytes(file);
        if (!new String(pem, StandardCharsets.ISO_8859_1).contains("BEGIN " + label)) {
            throw Errors.config(file + " has no line BEGIN " + label, remedy);
        }
        return new ByteArrayInputStream(pem);
    }
}
