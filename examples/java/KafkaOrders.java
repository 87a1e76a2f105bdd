import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Produces an order and consumes the topic with the Apache Kafka client. */
public final class KafkaOrders {
  private static final String BROKERS =
      System.getenv().getOrDefault("KAFKA_BROKERS", "127.0.0.1:9092");

  private static volatile boolean running = true;

  public static void main(String[] args) throws Exception {
    produce();
    var consuming = CompletableFuture.runAsync(KafkaOrders::consume);
    Runtime.getRuntime().addShutdownHook(new Thread(() -> {
      running = false; // on Ctrl-C, commit and leave the group
      consuming.join();
    }));
    consuming.join();
  }

  private static void produce() throws Exception {
    Map<String, Object> config = Map.of("bootstrap.servers", BROKERS);
    var text = new StringSerializer();
    try (var producer = new KafkaProducer<>(config, text, text)) {
      var order = "{\"source\":\"java-kafka\"}";
      producer.send(new ProducerRecord<>("orders", "customer-7", order)).get();
    }
  }

  private static void consume() {
    Map<String, Object> config = Map.of(
        "bootstrap.servers", BROKERS, "group.id", "java-kafka", "auto.offset.reset", "earliest");
    var text = new StringDeserializer();
    try (var consumer = new KafkaConsumer<>(config, text, text)) {
      consumer.subscribe(List.of("orders"));
      while (running) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          System.out.println(record.key() + " " + record.value());
        }
      }
    }
  }
}
