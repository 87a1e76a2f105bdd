// Produces an order and consumes the topic with the Apache Kafka client.

import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

final String brokers = System.getenv().getOrDefault("KAFKA_BROKERS", "127.0.0.1:9092");

volatile boolean running = true;

void main() throws Exception {
  produce();
  var consuming = CompletableFuture.runAsync(this::consume);
  Runtime.getRuntime().addShutdownHook(new Thread(() -> {
    running = false; // on Ctrl-C, commit and leave the group
    consuming.join();
  }));
  consuming.join();
}

void produce() throws Exception {
  Map<String, Object> config = Map.of("bootstrap.servers", brokers);
  var text = new StringSerializer();
  try (var producer = new KafkaProducer<>(config, text, text)) {
    var order = "{\"source\":\"java-kafka\"}";
    producer.send(new ProducerRecord<>("orders", "customer-7", order)).get();
  }
}

void consume() {
  Map<String, Object> config = Map.of(
      "bootstrap.servers", brokers,
      "group.id", "java-kafka",
      "auto.offset.reset", "earliest",
      // Otherwise, close() commits the whole poll, even after an exception at its first record.
      "enable.auto.commit", false);
  var text = new StringDeserializer();
  try (var consumer = new KafkaConsumer<>(config, text, text)) {
    consumer.subscribe(List.of("orders"));
    while (running) {
      var records = consumer.poll(Duration.ofSeconds(1));
      for (var record : records) {
        IO.println(record.key() + " " + record.value());
      }
      try {
        consumer.commitSync(records.nextOffsets());
      } catch (CommitFailedException | RebalanceInProgressException e) {
        System.err.println("records may be delivered again: " + e);
      }
    }
  }
}
