package io.keystead.functions.internal;

import com.google.protobuf.ByteString;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Objects;
import org.msgpack.core.MessagePack;
import org.msgpack.core.MessagePacker;
import org.msgpack.core.MessageUnpacker;

/** Writes and reads the MessagePack of stored state. */
final class Packing {
    private static final ByteString VERSION = ByteString.copyFrom(new byte[] {1});
    /** Most values are small, and each has its own packer. */
    private static final MessagePack.PackerConfig PACKER = new MessagePack.PackerConfig().withBufferSize(256);

    interface Writer {
        void write(MessagePacker output) throws IOException;
    }

    interface Reader<T> {
        T read(MessageUnpacker input) throws IOException;
    }

    private Packing() { }

    static ByteString write(Writer writer) {
        try (var output = PACKER.newBufferPacker()) {
            writer.write(output);
            return ByteString.copyFrom(output.toByteArray());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    static <T> T read(ByteString data, String what, Reader<T> reader) {
        byte[] bytes = data.toByteArray();
        try (var probe = MessagePack.newDefaultUnpacker(bytes); var input = MessagePack.newDefaultUnpacker(bytes)) {
            // This checks all lengths, so that a damaged one cannot allocate gigabytes.
            probe.skipValue();
            T value = reader.read(input);
            if (input.hasNext()) {
                throw new IOException("bytes follow its end");
            }
            return value;
        } catch (IOException | RuntimeException error) {
            throw CallFailure.state(what, Objects.requireNonNullElse(error.getMessage(), error.toString()));
        }
    }

    static ByteString withVersion(ByteString data) {
        return VERSION.concat(data);
    }

    static ByteString withoutVersion(ByteString data) {
        if (!data.startsWith(VERSION)) {
            throw CallFailure.state("state", "it was written by a newer or another worker library");
        }
        return data.substring(1);
    }

    static void writeBytes(byte[] bytes, MessagePacker output) throws IOException {
        output.packBinaryHeader(bytes.length).writePayload(bytes);
    }

    static byte[] readBytes(MessageUnpacker input) throws IOException {
        return input.readPayload(input.unpackBinaryHeader());
    }
}
