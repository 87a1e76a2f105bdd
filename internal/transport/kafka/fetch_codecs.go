package kafka

import (
	"cmp"
	"strings"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// lackedCodecs returns the codecs in which a consumer gets no batches.
//
// As with Kafka, it is expected to have the codecs that its producers and topics chose. Zstd that
// Skein chose needs certainty, and the Fetch version is no proof: KafkaJS uses version 11 without
// zstd, the codec is optional in the pure Python clients and in builds of librdkafka other than
// Confluent's, and Java needs a library that Flink omits and a writable temporary directory.
func (cfg *Config) lackedCodecs(c *call, versionHasZstd bool) (lacks recordbatch.CodecSet) {
	// Older Go clients do not send ApiVersions on every connection, but their name is their default ID.
	name := cmp.Or(c.software, c.clientID)
	kafkaJS := name == "kafkajs" // its only built-in codec is gzip
	if kafkaJS {
		lacks = lacks.With(recordbatch.Snappy).With(recordbatch.LZ4)
	}
	switch setting := cfg.FetchZstd; {
	case !versionHasZstd || setting == "never" || kafkaJS && setting != "always":
		return lacks.With(recordbatch.Zstd).With(recordbatch.NativeZstd)
	case setting == "always" || name == "kgo" || name == "sarama" || strings.HasPrefix(c.software, "confluent-kafka-"):
		return lacks
	}
	return lacks.With(recordbatch.NativeZstd)
}
