import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import javax.cache.CacheException;
import javax.cache.processor.MutableEntry;
import org.apache.ignite.Ignite;
import org.apache.ignite.IgniteCache;
import org.apache.ignite.IgniteException;
import org.apache.ignite.Ignition;
import org.apache.ignite.cache.CacheAtomicityMode;
import org.apache.ignite.cache.CacheEntryProcessor;
import org.apache.ignite.cache.CacheWriteSynchronizationMode;
import org.apache.ignite.cache.affinity.rendezvous.RendezvousAffinityFunction;
import org.apache.ignite.cluster.ClusterState;
import org.apache.ignite.configuration.CacheConfiguration;
import org.apache.ignite.configuration.DataStorageConfiguration;
import org.apache.ignite.configuration.IgniteConfiguration;
import org.apache.ignite.configuration.WALMode;
import org.apache.ignite.lang.IgniteFuture;
import org.apache.ignite.spi.communication.tcp.TcpCommunicationSpi;
import org.apache.ignite.spi.discovery.tcp.TcpDiscoverySpi;
import org.apache.ignite.spi.discovery.tcp.ipfinder.vm.TcpDiscoveryVmIpFinder;
import org.apache.ignite.transactions.Transaction;
import org.apache.ignite.transactions.TransactionConcurrency;
import org.apache.ignite.transactions.TransactionIsolation;

/** Ignite 2 through a client node. A write waits for all copies. */
final class IgniteStore implements Store {
    private final Ignite ignite;
    private final IgniteCache<String, byte[]> values;
    private final IgniteCache<String, long[]> windows;
    private final IgniteCache<String, Long> accounts;

    private static final class Event implements CacheEntryProcessor<String, long[], Long> {
        private static final long serialVersionUID = 1;
        private long hour;
        private long amount;

        @Override
        public Long process(MutableEntry<String, long[]> entry, Object... arguments) {
            entry.setValue(Window.add(entry.getValue(), hour, amount));
            return Window.total(entry.getValue());
        }
    }

    private static IgniteConfiguration configuration(int node) {
        System.setProperty("IGNITE_UPDATE_NOTIFIER", "false");
        TcpDiscoverySpi discovery = new TcpDiscoverySpi().setLocalPort(PORT + node).setLocalPortRange(0);
        discovery.setIpFinder(new TcpDiscoveryVmIpFinder().setAddresses(ADDRESSES));
        IgniteConfiguration config = new IgniteConfiguration().setLocalHost(HOST).setDiscoverySpi(discovery);
        config.setCommunicationSpi(new TcpCommunicationSpi().setLocalPort(PORT + 10 + node).setLocalPortRange(0));
        config.setWorkDirectory(Path.of("ignite-" + node).toAbsolutePath().toString());
        config.setConnectorConfiguration(null).setClientConnectorConfiguration(null);
        // The load's callbacks do not block, so they need no other thread.
        return config.setAsyncContinuationExecutor(Runnable::run);
    }

    static void serve(int server, boolean isDurable) {
        IgniteConfiguration config = configuration(server);
        if (isDurable) {
            DataStorageConfiguration storage = new DataStorageConfiguration().setWalMode(WALMode.FSYNC);
            storage.setWalArchivePath(storage.getWalPath());
            storage.getDefaultDataRegionConfiguration().setPersistenceEnabled(true);
            // A stripe blocks during its sync, so more stripes let more commits share one.
            config.setDataStorageConfiguration(storage).setStripedPoolSize(32);
        }
        Ignition.start(config);
    }

    IgniteStore() throws InterruptedException {
        ignite = Ignition.start(configuration(SERVERS).setClientMode(true));
        while (ignite.cluster().forServers().nodes().size() < SERVERS) {
            Thread.sleep(100);
        }
        ignite.cluster().state(ClusterState.ACTIVE);
        values = create("values", CacheAtomicityMode.ATOMIC);
        windows = create("windows", CacheAtomicityMode.ATOMIC);
        accounts = create("accounts", CacheAtomicityMode.TRANSACTIONAL);
    }

    private <V> IgniteCache<String, V> create(String name, CacheAtomicityMode mode) {
        CacheConfiguration<String, V> config = new CacheConfiguration<>(name);
        config.setAtomicityMode(mode).setBackups(SERVERS - 1);
        config.setWriteSynchronizationMode(CacheWriteSynchronizationMode.FULL_SYNC);
        // With persistence each partition is a file, and the default of 1,024 is meant for larger clusters.
        config.setAffinity(new RendezvousAffinityFunction().setPartitions(128));
        IgniteCache<String, V> cache = ignite.createCache(config);
        int copies = ignite.affinity(name).mapPartitionToPrimaryAndBackups(0).size();
        if (copies != SERVERS) {
            throw new IllegalStateException(name + " has " + copies + " copies");
        }
        return cache;
    }

    private static <T> CompletionStage<T> adapt(IgniteFuture<T> future) {
        CompletableFuture<T> result = new CompletableFuture<>();
        future.listen(done -> {
            try {
                result.complete(done.get());
            } catch (IgniteException | CacheException error) {
                result.completeExceptionally(error);
            }
        });
        return result;
    }

    @Override
    public CompletionStage<?> put(String key, byte[] value) {
        return adapt(values.putAsync(key, value));
    }

    @Override
    public CompletionStage<byte[]> get(String key) {
        return adapt(values.getAsync(key));
    }

    @Override
    public CompletionStage<Long> addToWindow(String key, long hour, long amount) {
        Event event = new Event();
        event.hour = hour;
        event.amount = amount;
        return adapt(windows.invokeAsync(key, event));
    }

    void openAccounts(String[] keys) {
        accounts.clear();
        try (var streamer = ignite.<String, Long>dataStreamer(accounts.getName())) {
            streamer.allowOverwrite(true);
            for (String key : keys) {
                streamer.addData(key, 0L);
            }
        }
    }

    /** Locks the accounts in the order of their keys, which prevents deadlocks. */
    void transfer(String from, String to) {
        try (Transaction transaction =
                ignite.transactions().txStart(TransactionConcurrency.PESSIMISTIC, TransactionIsolation.SERIALIZABLE)) {
            Map<String, Long> balances = new TreeMap<>(accounts.getAll(new TreeSet<>(List.of(from, to))));
            balances.compute(from, (key, balance) -> balance - 1);
            balances.compute(to, (key, balance) -> balance + 1);
            accounts.putAll(balances);
            transaction.commit();
        }
    }

    long sumOfAccounts() {
        long sum = 0;
        for (var account : accounts) {
            sum += account.getValue();
        }
        return sum;
    }
}
