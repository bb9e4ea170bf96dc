import java.util.List;
import java.util.concurrent.CompletionStage;
import java.util.stream.IntStream;

/** A client of three servers on loopback, each of which has a copy of every entry. */
interface Store {
    String HOST = "127.0.0.1";
    int SERVERS = 3;
    /** The first of 20 ports. */
    int PORT = Integer.getInteger("port");
    List<String> ADDRESSES = IntStream.range(0, SERVERS).mapToObj(server -> HOST + ":" + (PORT + server)).toList();

    CompletionStage<?> put(String key, byte[] value);

    CompletionStage<byte[]> get(String key);

    /** Runs {@link Window#add} beside the key, and returns the total. */
    CompletionStage<Long> addToWindow(String key, long hour, long amount);
}
