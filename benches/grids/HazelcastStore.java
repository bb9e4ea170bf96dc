import com.hazelcast.client.HazelcastClient;
import com.hazelcast.client.config.ClientConfig;
import com.hazelcast.config.Config;
import com.hazelcast.config.InMemoryFormat;
import com.hazelcast.config.JoinConfig;
import com.hazelcast.config.MapConfig;
import com.hazelcast.core.Hazelcast;
import com.hazelcast.core.HazelcastInstance;
import com.hazelcast.map.EntryProcessor;
import com.hazelcast.map.IMap;
import com.hazelcast.nio.ObjectDataInput;
import com.hazelcast.nio.ObjectDataOutput;
import com.hazelcast.nio.serialization.IdentifiedDataSerializable;
import java.io.IOException;
import java.util.Map;
import java.util.concurrent.CompletionStage;

/** Hazelcast in RAM, with two synchronous backups. */
final class HazelcastStore implements Store {
    private static final int FACTORY = 7;

    private final IMap<String, byte[]> values;
    private final IMap<String, long[]> windows;

    /** It avoids Java's serialization, which is slow. */
    private static final class Event implements EntryProcessor<String, long[], Long>, IdentifiedDataSerializable {
        private static final long serialVersionUID = 1;
        private long hour;
        private long amount;

        @Override
        public Long process(Map.Entry<String, long[]> entry) {
            entry.setValue(Window.add(entry.getValue(), hour, amount));
            return Window.total(entry.getValue());
        }

        @Override
        public int getFactoryId() {
            return FACTORY;
        }

        @Override
        public int getClassId() {
            return 0;
        }

        @Override
        public void writeData(ObjectDataOutput output) throws IOException {
            output.writeLong(hour);
            output.writeLong(amount);
        }

        @Override
        public void readData(ObjectDataInput input) throws IOException {
            hour = input.readLong();
            amount = input.readLong();
        }
    }

    static void serve(int server) {
        Config config = new Config();
        config.setProperty("hazelcast.phone.home.enabled", "false");
        config.setProperty("hazelcast.socket.bind.any", "false");
        config.getNetworkConfig().setPort(PORT + server).setPortAutoIncrement(false);
        config.getNetworkConfig().getInterfaces().addInterface(HOST).setEnabled(true);
        JoinConfig join = config.getNetworkConfig().getJoin();
        join.getAutoDetectionConfig().setEnabled(false);
        join.getTcpIpConfig().setMembers(ADDRESSES).setEnabled(true);
        config.getSerializationConfig().addDataSerializableFactory(FACTORY, type -> new Event());
        config.addMapConfig(new MapConfig("values").setBackupCount(SERVERS - 1));
        // An entry processor then need not decode its entry.
        config.addMapConfig(
            new MapConfig("windows").setBackupCount(SERVERS - 1).setInMemoryFormat(InMemoryFormat.OBJECT));
        Hazelcast.newHazelcastInstance(config);
    }

    HazelcastStore() throws InterruptedException {
        ClientConfig config = new ClientConfig();
        config.getNetworkConfig().setAddresses(ADDRESSES).getAutoDetectionConfig().setEnabled(false);
        HazelcastInstance client = HazelcastClient.newHazelcastClient(config);
        while (client.getCluster().getMembers().size() < SERVERS) {
            Thread.sleep(100);
        }
        values = client.getMap("values");
        windows = client.getMap("windows");
    }

    @Override
    public CompletionStage<?> put(String key, byte[] value) {
        return values.setAsync(key, value);
    }

    @Override
    public CompletionStage<byte[]> get(String key) {
        return values.getAsync(key);
    }

    @Override
    public CompletionStage<Long> addToWindow(String key, long hour, long amount) {
        Event event = new Event();
        event.hour = hour;
        event.amount = amount;
        return windows.submitToKey(key, event);
    }
}
