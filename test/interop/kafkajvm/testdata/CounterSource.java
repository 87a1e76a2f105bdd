import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** Writes 1 to "limit" to the topic "numbers", resuming after its stored offset. */
public final class CounterSource extends SourceConnector {
  private Map<String, String> config;

  @Override
  public String version() {
    return "1";
  }

  @Override
  public ConfigDef config() {
    return new ConfigDef().define("limit", ConfigDef.Type.LONG, ConfigDef.Importance.HIGH, "");
  }

  @Override
  public void start(Map<String, String> config) {
    this.config = config;
  }

  @Override
  public Class<? extends Task> taskClass() {
    return CounterTask.class;
  }

  @Override
  public List<Map<String, String>> taskConfigs(int maxTasks) {
    return List.of(config);
  }

  @Override
  public void stop() {}

  /** Emits at most 50 numbers per second. */
  public static final class CounterTask extends SourceTask {
    private static final Map<String, String> SOURCE = Map.of("source", "counter");

    private long last;
    private long limit;

    @Override
    public String version() {
      return "1";
    }

    @Override
    public void start(Map<String, String> config) {
      var offset = context.offsetStorageReader().offset(SOURCE);
      last = offset == null ? 0 : (Long) offset.get("last");
      limit = Long.parseLong(config.get("limit"));
    }

    @Override
    public List<SourceRecord> poll() throws InterruptedException {
      Thread.sleep(20);
      if (last >= limit) {
        return List.of();
      }
      last++;
      return List.of(
          new SourceRecord(SOURCE, Map.of("last", last), "numbers", Schema.INT64_SCHEMA, last));
    }

    @Override
    public void stop() {}
  }
}
