package client

import (
	"fmt"
	"time"
)

// A Header is a name and value attached to a [Record]. Names may repeat. A nil Value is null, which
// differs from empty.
//
// A record may have up to 100 headers. A name is 1 to 255 bytes of UTF-8 without control
// characters, and names that begin with "__skein." are reserved for the broker.
type Header struct {
	Name  string
	Value []byte
}

// A Record is a produced or consumed record. Key and Value may hold any bytes. A nil slice is null,
// which differs from empty. The topic's max-record-bytes setting limits the total size of the key,
// value and headers.
type Record struct {
	Topic   string
	Key     []byte // records with the same non-empty key go to one partition, in order
	Value   []byte
	Headers []Header
	// Timestamp has millisecond precision. When producing, the zero value means now. The brokers'
	// clock is used if the local clock differs from it by 10 minutes or more.
	Timestamp time.Time

	// Partition is set on consumed records. Producers use it only with ProducerConfig.Manual.
	Partition int32

	// The remaining fields are set only on consumed records.

	Offset     int64  // within the partition
	Generation uint32 // the leadership term in which it was written; Kafka's leader epoch
	Deliveries int    // 1 at first and from Read; higher when the group retries the record

	// Failures counts the earlier attempts of this call of Consume that failed on the record.
	Failures int `json:",omitempty"`
	// Decoded is set if decoding was requested, and the key or the value names a schema.
	Decoded *Decoded `json:",omitempty"`
}

// Decoded says how a broker converted a record to JSON with the schema registry.
type Decoded struct {
	// SchemaID and KeySchemaID identify the schemas of the value and the key. If one is not 0, that part
	// of the record is JSON text.
	SchemaID, KeySchemaID int
	// Error and KeyError say why the value or the key could not be decoded. If one is not empty, that part
	// of the record is as it was stored.
	Error, KeyError string
}

func (d *Decoded) failed() bool {
	if d == nil {
		return false
	}
	return d.Error != "" || d.KeyError != ""
}

// id names r in errors.
func (r *Record) id() string { return fmt.Sprintf("%s/%d@%d", r.Topic, r.Partition, r.Offset) }

// Header returns the value of the first header with the given name, and whether it exists.
func (r *Record) Header(name string) (value []byte, ok bool) {
	for i := range r.Headers {
		if r.Headers[i].Name == name {
			return r.Headers[i].Value, true
		}
	}
	return nil, false
}

// size returns the bytes that count toward a topic's max-record-bytes.
func (r *Record) size() int {
	n := len(r.Key) + len(r.Value)
	for i := range r.Headers {
		n += len(r.Headers[i].Name) + len(r.Headers[i].Value)
	}
	return n
}

// A Receipt is the location of a written record.
type Receipt struct {
	Topic      string
	Partition  int32
	Offset     int64
	Generation uint32 // as in Record
	Duplicate  bool   // an earlier attempt wrote the record, but its response was lost
}

// A TopicPartition identifies a partition of a topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}
