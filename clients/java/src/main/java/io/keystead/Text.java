package io.keystead;

import com.google.protobuf.ByteString;

/** Strict UTF-8. Java's own conversions replace what they cannot convert, which would make different keys equal. */
final class Text {
    private Text() { }

    static String checked(String text) {
        if (text.codePoints().anyMatch(point -> point >= Character.MIN_SURROGATE && point <= Character.MAX_SURROGATE)) {
            throw Codec.unwritable("the text has an unpaired surrogate");
        }
        return text;
    }

    static ByteString encode(String text) {
        return ByteString.copyFromUtf8(checked(text));
    }

    static String decode(ByteString data) {
        if (!data.isValidUtf8()) {
            throw Codec.unreadable("the text is not UTF-8");
        }
        return data.toStringUtf8();
    }
}
