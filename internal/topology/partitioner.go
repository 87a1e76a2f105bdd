package topology

// Partitioner names the function that maps a record's key to a partition.
type Partitioner string

const (
	PartitionerRing    Partitioner = "ring"    // equal parts of the token ring, as in PolarStreams
	PartitionerMurmur2 Partitioner = "murmur2" // the default of Kafka's Java client
	PartitionerCRC32   Partitioner = "crc32"   // the default of librdkafka
	PartitionerFNV1a   Partitioner = "fnv1a"   // the default of sarama
)
