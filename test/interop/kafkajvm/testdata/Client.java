import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/** Usage: Client PROPERTIES produce TOPIC KEY=VALUE..., or Client PROPERTIES consume TOPIC COUNT. */
public final class Client {
  public static void main(String[] args) throws Exception {
    var config = Utils.loadProps(args[0]);
    if (args[1].equals("produce")) {
      produce(config, args[2], List.of(args).subList(3, args.length));
    } else {
      consume(config, args[2], Integer.parseInt(args[3]));
    }
  }

  private static void produce(Properties config, String topic, List<String> records)
      throws Exception {
    var text = new StringSerializer();
    try (var producer = new KafkaProducer<>(config, text, text)) {
      if (config.containsKey("transactional.id")) {
        producer.initTransactions();
        producer.beginTransaction();
      }
      var results = new ArrayList<Future<?>>();
      for (var record : records) {
        var parts = record.split("=", 2);
        results.add(producer.send(new ProducerRecord<>(topic, parts[0], parts[1])));
      }
      for (var result : results) {
        result.get();
      }
      if (config.containsKey("transactional.id")) {
        producer.commitTransaction();
      }
    }
  }

  private static void consume(Properties config, String topic, int count) {
    config.put("auto.offset.reset", "earliest");
    var text = new StringDeserializer();
    try (var consumer = new KafkaConsumer<>(config, text, text)) {
      consumer.subscribe(List.of(topic));
      while (count > 0) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          IO.println("record " + record.key() + "=" + record.value());
          count--;
        }
      }
    }
  }
}
