package client

import "time"

// Header is a record header. Names may repeat. A nil Value is null, which differs from empty. Names
// that begin with "__skein." are reserved for the broker.
type Header struct {
	Name  string
	Value []byte
}

// Record is a produced or consumed record. Key and Value may hold any bytes. A nil slice is null,
// which differs from empty.
type Record struct {
	Topic   string
	Key     []byte // records with the same key stay in order; nil means no key
	Value   []byte
	Headers []Header
	// Timestamp has millisecond precision. When producing, the zero value means now. The brokers'
	// clock is used if the local clock differs from it by minutes.
	Timestamp time.Time

	// Partition is set on consumed records. Producers use it only with ProducerConfig.Manual.
	Partition int32

	// The remaining fields are set only on consumed records.

	Offset     int64  // within the partition
	Generation uint32 // generation in which the record was written
	Deliveries int    // delivery count in the group: 1 at first, higher after a Nack
}

// Header returns the value of the first header with the given name, and whether it exists.
func (r *Record) Header(name string) (value []byte, ok bool) {
	for i := range r.Headers {
		if r.Headers[i].Name == name {
			return r.Headers[i].Value, true
		}
	}
	return nil, false
}

// size is what brokers bound as the size of a record.
func (r *Record) size() int {
	n := len(r.Key) + len(r.Value)
	for i := range r.Headers {
		n += len(r.Headers[i].Name) + len(r.Headers[i].Value)
	}
	return n
}

// Receipt is the location of a written record.
type Receipt struct {
	Topic      string
	Partition  int32
	Offset     int64
	Generation uint32 // generation in which the record was written
	Duplicate  bool   // an earlier attempt wrote the record, but its response was lost
}

// TopicPartition identifies a partition of a topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}
