// Usage: Read PROPERTIES TOPIC. Prints the records of a topic, and stops at its end offsets.

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.utils.Utils;

void main(String[] args) throws Exception {
  var text = new StringDeserializer();
  try (var consumer = new KafkaConsumer<>(Utils.loadProps(args[0]), text, text)) {
    var partitions =
        consumer.partitionsFor(args[1]).stream()
            .map(p -> new TopicPartition(p.topic(), p.partition()))
            .toList();
    consumer.assign(partitions);
    consumer.seekToBeginning(partitions);
    var ends = consumer.endOffsets(partitions);
    while (partitions.stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
      for (var record : consumer.poll(Duration.ofMillis(100))) {
        IO.println(record.partition() + "/" + record.offset() + " " + record.value());
      }
    }
  }
}
