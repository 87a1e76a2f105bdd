// Usage: ShareWorkers PROPERTIES TOPIC MEMBERS JOB_MILLIS. Prints a line as each job starts.

import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.utils.Utils;

void main(String[] args) throws Exception {
  var config = Utils.loadProps(args[0]);
  var threads = Executors.newCachedThreadPool();
  for (int i = 0; i < Integer.parseInt(args[2]); i++) {
    threads.execute(() -> work(config, args[1], Long.parseLong(args[3])));
  }
}

void work(Properties config, String topic, long jobMillis) {
  var text = new StringDeserializer();
  try (var consumer = new KafkaShareConsumer<>(config, text, text)) {
    consumer.subscribe(List.of(topic));
    while (true) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        IO.println("running job " + record.partition() + "/" + record.offset());
        Utils.sleep(jobMillis);
      }
    }
  }
}
