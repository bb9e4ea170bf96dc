import java.io.PrintWriter;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.LocalDateTime;
import java.time.format.DateTimeFormatter;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.table.api.Table;
import org.apache.flink.table.api.TableDescriptor;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.types.Row;
import org.apache.flink.util.CloseableIterator;

/**
 * Runs queries on Flink in this process. Each argument is ACTION=JOB, where JOB.sql has tables and then one query.
 * "rows" writes the query's changelog to JOB.changes and its columns to JOB.columns. "time" discards the result and
 * writes the job's run time, without planning and cluster start-up, to JOB.ms.
 */
public final class Nexmark {
    private static final DateTimeFormatter TIME = DateTimeFormatter.ofPattern("uuuu-MM-dd HH:mm:ss.SSS");

    public static void main(String[] arguments) throws Exception {
        for (String argument : arguments) {
            String[] parts = argument.split("=", 2);
            System.err.println("Flink: " + argument);
            if (parts[0].equals("rows")) {
                writeRows(parts[1]);
            } else {
                writeTime(parts[1]);
            }
        }
        System.exit(0);
    }

    private static void writeRows(String job) throws Exception {
        // One subtask, so that rows which tie in a ranking keep the order of the file.
        Table query = plan(job, 1);
        String columns = query.getResolvedSchema().getColumns().stream()
                .map(column -> "`" + column.getName() + "` " + column.getDataType().nullable())
                .collect(Collectors.joining(", "));
        Files.writeString(Path.of(job + ".columns"), columns.replaceAll(" \\*\\w+\\*", ""));
        ObjectMapper json = new ObjectMapper();
        try (PrintWriter out = new PrintWriter(job + ".changes", "UTF-8");
                CloseableIterator<Row> changes = query.execute().collect()) {
            while (changes.hasNext()) {
                Row row = changes.next();
                Map<String, Object> fields = new LinkedHashMap<>();
                fields.put("__op", row.getKind().shortString());
                for (String name : row.getFieldNames(true)) {
                    Object value = row.getField(name);
                    fields.put(name, value instanceof LocalDateTime time ? TIME.format(time)
                            : value instanceof BigDecimal number ? number.toPlainString() : value);
                }
                out.println(json.writeValueAsString(fields));
            }
        }
    }

    private static void writeTime(String job) throws Exception {
        var sink = TableDescriptor.forConnector("blackhole").build();
        var client = plan(job, Runtime.getRuntime().availableProcessors()).executeInsert(sink).getJobClient();
        long milliseconds = client.orElseThrow().getJobExecutionResult().get().getNetRuntime();
        Files.writeString(Path.of(job + ".ms"), Long.toString(milliseconds));
    }

    private static Table plan(String job, int parallelism) throws Exception {
        Configuration settings = Configuration.fromMap(Map.of(
                "parallelism.default", Integer.toString(parallelism),
                "state.backend.type", "hashmap",
                "table.local-time-zone", "UTC",
                "taskmanager.memory.managed.size", "1g",
                "rest.address", "127.0.0.1",
                "rest.bind-address", "127.0.0.1",
                "jobmanager.bind-host", "127.0.0.1",
                "taskmanager.host", "127.0.0.1",
                "taskmanager.bind-host", "127.0.0.1"));
        TableEnvironment tables = TableEnvironment.create(settings);
        String[] statements = Files.readString(Path.of(job + ".sql")).strip().split(";\\s*(\\n|$)");
        int last = statements.length - 1;
        for (int at = 0; at < last; at++) {
            tables.executeSql(statements[at]);
        }
        return tables.sqlQuery(statements[last]);
    }
}
