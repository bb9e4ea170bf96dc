package io.keystead;

import com.google.protobuf.ByteString;
import io.keystead.v1.KeyedEntry;
import io.keystead.v1.KvGrpc;
import io.keystead.v1.ScanReply;
import io.keystead.v1.ScanRequest;
import io.keystead.v1.SnapshotPage;
import io.keystead.v1.SnapshotScanRequest;
import io.keystead.v1.SnapshotsGrpc;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;

/** The entries of a map as lazy streams. */
final class Scans {
    private static final int PAGE_ENTRIES = 1000;
    /** A peer waits up to 30 s for a partition. */
    private static final int SNAPSHOT_SILENCE_MS = 40_000;

    private Scans() { }

    static Stream<KeyedEntry> live(Transport transport, String map, ByteString prefix) {
        var request = ScanRequest.newBuilder().setMap(map).setPrefix(prefix).setLimit(PAGE_ENTRIES);
        AtomicBoolean ended = new AtomicBoolean();
        return new Pages<KeyedEntry>(() -> {
            if (ended.get()) {
                return null;
            }
            ScanReply reply = transport.read(new Transport.Keyed<>(KvGrpc.getScanMethod(), Slots.NONE,
                    options -> request.setOptions(options).build(), ScanReply::getServed));
            request.setToken(reply.getNextToken());
            ended.set(reply.getNextToken().isEmpty());
            return reply.getEntriesList();
        }).stream();
    }

    /** Tries other peers until one has taken the snapshot. Afterwards none could continue it. */
    static Stream<KeyedEntry> snapshot(Transport transport, String map, ByteString prefix) {
        var request = SnapshotScanRequest.newBuilder().addMaps(map).setPrefix(prefix).build();
        Replies<SnapshotPage> pages = transport.retry(false, (address, millis) -> {
            var opened = transport.channels().open(address, SnapshotsGrpc.getScanMethod(), request);
            // The first page is empty, and says that the snapshot is taken.
            opened.require(Deadline.in(millis));
            return opened;
        });
        return new Pages<KeyedEntry>(() -> {
            try {
                SnapshotPage page = pages.next(Deadline.in(SNAPSHOT_SILENCE_MS));
                return page == null ? null : page.getEntriesList();
            } catch (Failure failure) {
                pages.close();
                throw failure.error;
            }
        }).stream().onClose(pages::close);
    }
}
