import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.java.DataSet;
import org.apache.flink.api.java.ExecutionEnvironment;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.fs.FileSystem.WriteMode;
import org.apache.flink.graph.Graph;
import org.apache.flink.graph.library.ConnectedComponents;
import org.apache.flink.graph.library.GSAConnectedComponents;
import org.apache.flink.graph.library.linkanalysis.PageRank;
import org.apache.flink.types.DoubleValue;
import org.apache.flink.types.LongValue;
import org.apache.flink.types.NullValue;

/** Runs one of Gelly's library algorithms from a CSV file to CSV files, and prints the job's seconds. */
public final class Gelly {
  private Gelly() {}

  private static final class OwnId implements MapFunction<LongValue, LongValue> {
    private static final long serialVersionUID = 1L;

    @Override
    public LongValue map(LongValue id) {
      return id.copy();
    }
  }

  private static final class Score
      implements MapFunction<PageRank.Result<LongValue>, Tuple2<LongValue, DoubleValue>> {
    private static final long serialVersionUID = 1L;

    @Override
    public Tuple2<LongValue, DoubleValue> map(PageRank.Result<LongValue> result) {
      return Tuple2.of(result.getVertexId0(), result.getPageRankScore());
    }
  }

  /** The arguments are the algorithm, the input, the output and PageRank's iterations. */
  public static void main(String[] args) throws Exception {
    Configuration config = new Configuration();
    // With the local default of 128 MiB it would spill.
    config.setString("taskmanager.memory.managed.size", "4g");
    config.setString("taskmanager.memory.network.min", "512m");
    config.setString("taskmanager.memory.network.max", "512m");
    for (String key : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
      config.setString(key, "127.0.0.1");
    }
    ExecutionEnvironment env = ExecutionEnvironment.createLocalEnvironment(config);
    env.setParallelism(Runtime.getRuntime().availableProcessors());
    DataSet<Tuple2<LongValue, LongValue>> edges =
        env.readCsvFile(args[1]).ignoreFirstLine().types(LongValue.class, LongValue.class);
    DataSet<?> result;
    if (args[0].equals("pagerank")) {
      env.getConfig().enableObjectReuse();
      result =
          Graph.fromTuple2DataSet(edges, env)
              .run(
                  new PageRank<LongValue, NullValue, NullValue>(0.85, Integer.parseInt(args[3]))
                      .setIncludeZeroDegreeVertices(false))
              .map(new Score());
    } else {
      Graph<LongValue, LongValue, NullValue> graph = Graph.fromTuple2DataSet(edges, new OwnId(), env);
      result =
          args[0].equals("components-gsa")
              ? graph.run(new GSAConnectedComponents<>(10_000))
              : graph.run(new ConnectedComponents<>(10_000));
    }
    result.writeAsCsv(args[2], WriteMode.OVERWRITE);
    System.out.printf("%.2f%n", env.execute().getNetRuntime() / 1000.0);
  }
}
