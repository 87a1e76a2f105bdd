package deadletter

import (
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// KafkaHeaderPrefix begins the headers that the letters of Kafka's share groups also have (KIP-1191).
const KafkaHeaderPrefix = "__dlq.errors."

// Origin is what the headers of a letter say about its record. Unless it is Genuine, a client may have
// written them.
type Origin struct {
	Job        topology.JobID
	TopicID    string // empty if the letter does not name it
	Deliveries int
	Reason     string
	Failure    *topology.Failure
	Omitted    int // size of a record that the letter has no copy of
	Genuine    bool
}

// BelongsTo reports whether r is a letter or a marker of the group. Groups may share a topic.
func BelongsTo(r *recordbatch.Record, group string) bool {
	return string(lastHeader(r, HeaderGroup)) == group
}

// Parse returns the origin of a letter, or false if r is none. The result does not alias r.
func Parse(r *recordbatch.Record) (o Origin, ok bool) {
	topic := string(lastHeader(r, HeaderTopic))
	partition, hasPartition := number(r, HeaderPartition, 31)
	offset, hasOffset := number(r, HeaderOffset, 63)
	if !hasPartition || !hasOffset || topology.CheckTopicName(topic, false) != nil {
		return o, false
	}
	o.Job = topology.JobID{Topic: topic, Partition: topology.Partition(partition), Offset: topology.Offset(offset)}
	timestamp, err := strconv.ParseInt(string(lastHeader(r, HeaderTimestamp)), 10, 64)
	if err == nil {
		o.Job.Timestamp = timestamp
		o.Job.HasTimestamp = true
	}
	deliveries, _ := number(r, HeaderDeliveries, 31)
	o.Deliveries = int(deliveries)
	omitted, _ := number(r, HeaderOmitted, 31)
	o.Omitted = int(omitted)
	reason := lastHeader(r, HeaderReason)
	o.Reason = strings.ToValidUTF8(string(reason[:min(len(reason), core.MaxNackReason)]), "?")
	o.Failure = topology.NewFailure(string(lastHeader(r, HeaderWorker)), string(lastHeader(r, HeaderLocation)), string(lastHeader(r, HeaderTrace)))
	if _, o.Genuine = r.Hidden(headerGenuine); o.Genuine {
		o.TopicID = string(lastHeader(r, HeaderTopicID))
	}
	return o, true
}

// TopicID returns the ID of the source topic that a letter names, even if no broker wrote the letter.
func TopicID(letter *recordbatch.Record) string {
	const idLength = 36
	id := lastHeader(letter, HeaderTopicID)
	return string(id[:min(len(id), idLength)])
}

// Content returns the key, value and headers that a letter has copied. They alias letter.
func Content(letter *recordbatch.Record) recordbatch.Record {
	content := recordbatch.Record{Key: letter.Key, Value: letter.Value}
	for h := range letter.VisibleHeaders() {
		describesFailure := strings.HasPrefix(h.Key, HeaderPrefix) || strings.HasPrefix(h.Key, KafkaHeaderPrefix)
		if !describesFailure {
			content.Headers = append(content.Headers, h)
		}
	}
	return content
}

// Marker returns the record that closes a group's letter. It belongs in the letter's partition.
func Marker(group string, letter topology.Offset, discarded bool) recordbatch.Record {
	r := recordbatch.Record{Timestamp: core.NoTimestamp}
	r.Headers = []recordbatch.RecordHeader{header(HeaderGroup, group), header(HeaderSentBack, int64(letter))}
	if discarded {
		r.Headers = append(r.Headers, header(HeaderDiscarded, true))
	}
	return r
}

// ParseMarker returns the offset of the letter that r closes, or false if r is no marker.
func ParseMarker(r *recordbatch.Record) (letter topology.Offset, ok bool) {
	offset, ok := number(r, HeaderSentBack, 63)
	return topology.Offset(offset), ok
}

// Discards reports whether a marker closes its letter without a retry.
func Discards(marker *recordbatch.Record) bool { return len(lastHeader(marker, HeaderDiscarded)) > 0 }

func lastHeader(r *recordbatch.Record, key string) []byte {
	for i := len(r.Headers) - 1; i >= 0; i-- {
		if r.Headers[i].Key == key {
			return r.Headers[i].Value
		}
	}
	return nil
}

// number parses a header as an unsigned integer of the given size. It returns 0 if it cannot.
func number(r *recordbatch.Record, key string, bits int) (_ int64, ok bool) {
	value := lastHeader(r, key)
	if value == nil {
		return 0, false
	}
	n, err := strconv.ParseUint(string(value), 10, bits)
	if err != nil {
		return 0, false
	}
	return int64(n), true
}

// Outcome is what has become of a request to run a dead job again. Brokers exchange these numbers.
type Outcome int

// Outcomes.
const (
	Deferred Outcome = iota // the request must be repeated
	Retried                 // the job will run
	Finished                // it was acknowledged or canceled after it died
	Gone                    // its record no longer exists
	Replaced                // it does not run, because its key has a later job (Q17)
)
