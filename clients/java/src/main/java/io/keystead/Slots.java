package io.keystead;

import com.google.protobuf.ByteString;

/** Maps keys to slots, as Redis Cluster does. */
final class Slots {
    /** The slot of a request that any peer serves equally well. */
    static final int NONE = -1;
    private static final int COUNT = 16_384;

    private Slots() { }

    /** CRC-16/XMODEM of the key's first tag in braces, or of the whole key if that is missing or empty. */
    static int of(ByteString key) {
        int open = find(key, '{', 0);
        int close = find(key, '}', open + 1);
        ByteString affinity = close < key.size() && close > open + 1 ? key.substring(open + 1, close) : key;
        int crc = 0;
        for (int at = 0; at < affinity.size(); at++) {
            crc ^= (affinity.byteAt(at) & 0xff) << 8;
            for (int bit = 0; bit < 8; bit++) {
                crc = (crc & 0x8000) == 0 ? crc << 1 : crc << 1 ^ 0x1021;
            }
        }
        return crc & COUNT - 1;
    }

    private static int find(ByteString key, char wanted, int from) {
        int at = from;
        while (at < key.size() && key.byteAt(at) != wanted) {
            at++;
        }
        return at;
    }
}
