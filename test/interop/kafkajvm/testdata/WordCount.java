// Counts the values of the topic "words" into "counts". Usage: WordCount PROPERTIES.

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

void main(String[] args) throws IOException {
  var text = Serdes.String();
  var builder = new StreamsBuilder();
  builder.stream("words", Consumed.with(text, text))
      .groupBy((_, word) -> word, Grouped.with("words", text, text))
      .count(Materialized.as("store"))
      .toStream()
      .mapValues(count -> count.toString())
      .to("counts", Produced.with(text, text));
  var streams = new KafkaStreams(builder.build(), Utils.loadProps(args[0]));
  Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
  streams.start();
}
