package io.keystead;

import com.google.protobuf.ByteString;
import io.keystead.v1.Condition;
import io.keystead.v1.DeleteReply;
import io.keystead.v1.DeleteRequest;
import io.keystead.v1.GetReply;
import io.keystead.v1.GetRequest;
import io.keystead.v1.IncrementReply;
import io.keystead.v1.IncrementRequest;
import io.keystead.v1.KeyedEntry;
import io.keystead.v1.KvGrpc;
import io.keystead.v1.PutReply;
import io.keystead.v1.PutRequest;
import io.keystead.v1.SizeReply;
import io.keystead.v1.SizeRequest;
import io.keystead.v1.StoredValue;
import io.keystead.v1.TouchReply;
import io.keystead.v1.TouchRequest;
import io.keystead.v1.Value;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Collection;
import java.util.Map;
import java.util.Optional;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * A typed, thread-safe handle to a map. Reads are linearizable, and a write returns once a majority of its replicas
 * has it on disk. Keys and values are never null. A write without a time to live gives the entry the map's default.
 */
public final class GridMap<K, V> {
    /** The time to live of an entry that never expires. */
    public static final Duration NO_EXPIRY = ChronoUnit.FOREVER.getDuration();
    private static final Condition ABSENT = Condition.newBuilder().setAbsent(true).build();
    private static final Condition PRESENT = Condition.newBuilder().setPresent(true).build();

    final Transport transport;
    final MapFormat<K, V> format;

    GridMap(Transport transport, MapFormat<K, V> format) {
        this.transport = transport;
        this.format = format;
    }

    public String name() {
        return format.name();
    }

    /** The key's value, or null. */
    public V get(K key) {
        return getOrDefault(key, null);
    }

    public V getOrDefault(K key, V fallback) {
        return read(transport, format.key(key)).map(stored -> format.decode(stored.getValue())).orElse(fallback);
    }

    /** The key's value with its revision and expiry, or null. */
    public MapEntry<K, V> getEntry(K key) {
        ByteString data = format.key(key);
        return read(transport, data).map(stored -> format.entry(data, stored)).orElse(null);
    }

    public boolean containsKey(K key) {
        return read(transport, format.key(key)).isPresent();
    }

    /** Writes an entry. Use {@link #getAndPut} for the previous value. */
    public void put(K key, V value) {
        send(putting(key, value));
    }

    public void put(K key, V value, Duration ttl) {
        send(putting(key, value).setTtlMs(MapFormat.ttlMillis(ttl)));
    }

    /** Writes an entry, and returns the previous value or null. */
    public V getAndPut(K key, V value) {
        PutReply reply = send(putting(key, value).setReturnPrevious(true));
        return reply.hasPrevious() ? Errors.afterWrite(() -> format.decode(reply.getPrevious().getValue())) : null;
    }

    /** Writes an entry if the key has none, and returns whether it did. */
    public boolean putIfAbsent(K key, V value) {
        return putIf(ABSENT, putting(key, value));
    }

    public boolean putIfAbsent(K key, V value, Duration ttl) {
        return putIf(ABSENT, putting(key, value).setTtlMs(MapFormat.ttlMillis(ttl)));
    }

    /** Writes an entry if it still has this {@link MapEntry#revision}, and returns whether it did. */
    public boolean putIfRevision(K key, V value, long revision) {
        return putIf(Condition.newBuilder().setRevision(revision).build(), putting(key, value));
    }

    /** Writes an entry if the key has one, and returns whether it did. */
    public boolean replace(K key, V value) {
        return putIf(PRESENT, putting(key, value));
    }

    /** Writes an entry if its value equals {@code expected} or encodes alike, and returns whether it did. */
    public boolean replace(K key, V expected, V value) {
        return ifEqual(key, expected, transaction -> transaction.put(this, key, value));
    }

    /** Removes an entry, and returns whether it existed. */
    public boolean remove(K key) {
        return delete(key, false).getExisted();
    }

    /** Removes an entry if its value equals {@code expected} or encodes alike, and returns whether it did. */
    public boolean remove(K key, V expected) {
        return ifEqual(key, expected, transaction -> transaction.remove(this, key));
    }

    /** Removes an entry, and returns its value or null. */
    public V getAndRemove(K key) {
        DeleteReply reply = delete(key, true);
        return reply.hasPrevious() ? Errors.afterWrite(() -> format.decode(reply.getPrevious().getValue())) : null;
    }

    /**
     * Atomically replaces a value by a function of it, and returns the result. Null stands for no entry. The function
     * runs in this thread, and again after a conflict.
     */
    public V compute(K key, BiFunction<? super K, ? super V, ? extends V> function) {
        return Transaction.run(transport, transaction -> {
            V value = function.apply(key, transaction.get(this, key));
            if (value == null) {
                transaction.remove(this, key);
            } else {
                transaction.put(this, key, value);
            }
            return value;
        });
    }

    /** Adds to a LONG value, or to a number in a STRING value, and returns the sum. A missing entry counts as 0. */
    public long increment(K key, long delta) {
        var request = IncrementRequest.newBuilder().setMap(name()).setKey(format.key(key)).setDelta(delta);
        return transport.write(new Transport.Keyed<>(KvGrpc.getIncrementMethod(), format.slot(request.getKey()),
                options -> request.setOptions(options).build(), IncrementReply::getServed)).getValue();
    }

    /** Gives an entry a new time to live, and returns whether it exists. */
    public boolean setTtl(K key, Duration ttl) {
        var request = TouchRequest.newBuilder()
                .setMap(name()).setKey(format.key(key)).setTtlMs(MapFormat.ttlMillis(ttl));
        return transport.write(new Transport.Keyed<>(KvGrpc.getTouchMethod(), format.slot(request.getKey()),
                options -> request.setOptions(options).build(), TouchReply::getServed)).getExisted();
    }

    /** The values of those keys that have one, in the order of {@code keys}. It is not a snapshot. */
    public Map<K, V> getAll(Collection<? extends K> keys) {
        return new Bulk<>(transport, format).getAll(keys);
    }

    /** Writes entries. Only those with the same tag in braces are written atomically. */
    public void putAll(Map<? extends K, ? extends V> entries) {
        new Bulk<>(transport, format).putAll(entries);
    }

    /** Removes all entries in steps, and returns their number. Concurrent writes may survive. */
    public long clear() {
        return new Bulk<>(transport, format).clear();
    }

    public long size() {
        var request = SizeRequest.newBuilder().setMap(name());
        return transport.read(new Transport.Keyed<>(KvGrpc.getSizeMethod(), Slots.NONE,
                options -> request.setOptions(options).build(), SizeReply::getServed)).getEntries();
    }

    /** All entries, fetched page by page and not sorted by key. It is not a snapshot. */
    public Stream<MapEntry<K, V>> scan() {
        return decode(Scans.live(transport, name(), ByteString.EMPTY));
    }

    public Stream<MapEntry<K, V>> scan(K prefix) {
        return decode(Scans.live(transport, name(), format.prefix(prefix)));
    }

    /** All entries as of one moment. Close the stream. After an error, such as in a failover, begin again. */
    public Stream<MapEntry<K, V>> scanSnapshot() {
        return decode(Scans.snapshot(transport, name(), ByteString.EMPTY));
    }

    public Stream<MapEntry<K, V>> scanSnapshot(K prefix) {
        return decode(Scans.snapshot(transport, name(), format.prefix(prefix)));
    }

    /** Prepares a watch, by default of all future changes. */
    public WatchBuilder<K, V> watch() {
        return new WatchBuilder<>(transport, format);
    }

    Optional<StoredValue> read(Transport through, ByteString key) {
        var request = GetRequest.newBuilder().setMap(name()).setKey(key);
        GetReply reply = through.read(new Transport.Keyed<>(KvGrpc.getGetMethod(), format.slot(key),
                options -> request.setOptions(options).build(), GetReply::getServed));
        return reply.hasEntry() ? Optional.of(reply.getEntry()) : Optional.empty();
    }

    private Stream<MapEntry<K, V>> decode(Stream<KeyedEntry> entries) {
        return entries.map(found -> format.entry(found.getKey(), found.getEntry()));
    }

    /** A peer would compare bytes, which differ between writers in their spaces and the order of fields. */
    private boolean ifEqual(K key, V expected, Consumer<Transaction> write) {
        Value encoded = format.encode(expected);
        return Transaction.run(transport, transaction -> {
            V current = transaction.get(this, key);
            boolean holds = current != null && (expected.equals(current) || encoded.equals(format.encode(current)));
            if (holds) {
                write.accept(transaction);
            }
            return holds;
        });
    }

    private PutRequest.Builder putting(K key, V value) {
        return PutRequest.newBuilder().setMap(name()).setKey(format.key(key)).setValue(format.encode(value));
    }

    private boolean putIf(Condition condition, PutRequest.Builder request) {
        return !send(request.setCondition(condition)).getConditionFailed();
    }

    private PutReply send(PutRequest.Builder request) {
        return transport.write(new Transport.Keyed<>(KvGrpc.getPutMethod(), format.slot(request.getKey()),
                options -> request.setOptions(options).build(), PutReply::getServed));
    }

    private DeleteReply delete(K key, boolean previous) {
        var request = DeleteRequest.newBuilder().setMap(name()).setKey(format.key(key)).setReturnPrevious(previous);
        return transport.write(new Transport.Keyed<>(KvGrpc.getDeleteMethod(), format.slot(request.getKey()),
                options -> request.setOptions(options).build(), DeleteReply::getServed));
    }
}
