// Package deadletter writes and parses dead letters: copies of records whose deliveries kept failing,
// with headers that describe their origin. It does not decide when a record is dead, so any kind of
// consumer can use it, as can the commands that list dead letters.
package deadletter

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Headers of a dead letter (docs/reference/http.md).
const (
	HeaderPrefix     = "skein-dlq-"
	HeaderGroup      = HeaderPrefix + "group"
	HeaderTopic      = HeaderPrefix + "topic"
	HeaderTopicID    = HeaderPrefix + "topic-id"
	HeaderPartition  = HeaderPrefix + "partition"
	HeaderOffset     = HeaderPrefix + "offset"
	HeaderTimestamp  = HeaderPrefix + "timestamp"  // of the record, ms since the epoch
	HeaderDeliveries = HeaderPrefix + "deliveries" // number of failed deliveries
	HeaderReason     = HeaderPrefix + "reason"     // of the last failure
	HeaderPath       = HeaderPrefix + "path"       // comma-separated topics, from the first source to this one
	HeaderOmitted    = HeaderPrefix + "omitted"    // size of a record that was not copied

	// These hold the parts of a topology.Failure that are not empty.
	HeaderWorker   = HeaderPrefix + "worker"
	HeaderLocation = HeaderPrefix + "location"
	HeaderTrace    = HeaderPrefix + "trace"

	// HeaderSentBack marks a record that is no letter. It holds the offset of a letter in the same
	// partition that an operator has redelivered or, if it also has HeaderDiscarded, discarded.
	HeaderSentBack  = HeaderPrefix + "sent-back"
	HeaderDiscarded = HeaderPrefix + "discarded"

	// headerGenuine marks a letter that a broker wrote. Clients can set the others, but not this one.
	headerGenuine = recordbatch.HiddenPrefix + "dlq"
)

// maxPath limits the topics that a record moves through. A longer chain is treated as a cycle.
const maxPath = 16

// Writer writes to dead-letter topics.
type Writer interface {
	// Write returns once record is on a quorum. It creates the topic if necessary, ignores the
	// topic's record size limit, and stores one record per key within the idempotency window.
	// topology.ErrTooLarge means that no topic could hold the record.
	Write(ctx context.Context, group, topic, key string, record recordbatch.Record) error
}

// Letter describes a record that a group has given up on.
type Letter struct {
	Group      string
	Topic      *topology.Topic // the source, as are Partition and Offset
	Partition  topology.Partition
	Offset     topology.Offset
	Record     *recordbatch.Record
	Deliveries int    // number of failed deliveries
	Reason     string // of the last failure
	FailedAt   int64  // time of the last failure, Unix ms
	Omitted    int    // size of the key and value, if Record lacks them on purpose
	MayReturn  bool   // to a topic that the record has been in, as an SQS redrive policy allows
	Failure    *topology.Failure
}

// Write writes l to the topic target, and returns the topic that holds the record afterwards. That is
// topology.DeadLetterCycleTopic if the record has been in target before. If it is the source topic,
// nothing was written.
//
// Repeating a Write with the same origin and FailedAt stores no duplicate. A record that is redelivered
// on request and fails again is a new letter. Of a record that is too large, only the origin is written.
func (l *Letter) Write(ctx context.Context, w Writer, target string) (topic string, _ error) {
	path := l.path()
	if l.MayReturn {
		path = []string{l.Topic.Name}
	}
	if slices.Contains(path, target) || len(path) >= maxPath {
		target = topology.DeadLetterCycleTopic
	}
	if target == l.Topic.Name { // the record is already where cycles end
		return target, nil
	}
	origin := []recordbatch.RecordHeader{
		header(HeaderGroup, l.Group), header(HeaderTopic, l.Topic.Name), header(HeaderPartition, int(l.Partition)),
		header(HeaderOffset, int64(l.Offset)), header(HeaderTimestamp, l.Record.Timestamp),
		header(HeaderDeliveries, l.Deliveries), header(HeaderReason, l.Reason),
		header(HeaderTopicID, l.Topic.ID), header(HeaderPath, strings.Join(append(path, target), ",")),
		header(headerGenuine, ""),
	}
	origin = append(origin, failureHeaders(l.Failure)...)
	if l.Omitted > 0 {
		origin = append(origin, header(HeaderOmitted, l.Omitted))
	}
	var kept []recordbatch.RecordHeader
	for h := range l.Record.VisibleHeaders() {
		if !strings.HasPrefix(h.Key, HeaderPrefix) {
			kept = append(kept, h)
		}
	}
	group := fnv.New64a()
	_, _ = group.Write([]byte(l.Group)) // never fails
	key := fmt.Sprintf("dlq:%s:%d:%d:%d:%x", l.Topic.ID, l.Partition, l.Offset, l.FailedAt, group.Sum64())
	err := w.Write(ctx, l.Group, target, key, recordbatch.Record{Key: l.Record.Key, Value: l.Record.Value, Headers: append(kept, origin...)})
	if errors.Is(err, topology.ErrTooLarge) {
		err = w.Write(ctx, l.Group, target, key, recordbatch.Record{Headers: append(origin, header(HeaderOmitted, l.Record.Bytes()))})
	}
	return target, err
}

// path returns the topics that dead-lettering has moved the record through, ending in its source. It
// ignores a path that a client supplied, which could otherwise divert the letter.
func (l *Letter) path() []string {
	for h := range l.Record.VisibleHeaders() {
		if h.Key != HeaderPath || !IsGenuine(l.Record) {
			continue
		}
		path := strings.SplitN(string(h.Value), ",", maxPath+1)
		invalid := func(name string) bool { return topology.CheckTopicName(name, false) != nil }
		if path[len(path)-1] == l.Topic.Name && !slices.ContainsFunc(path, invalid) {
			return path
		}
	}
	return []string{l.Topic.Name}
}

func failureHeaders(f *topology.Failure) []recordbatch.RecordHeader {
	if f == nil {
		return nil
	}
	headers := []recordbatch.RecordHeader{header(HeaderWorker, f.Worker), header(HeaderLocation, f.Location), header(HeaderTrace, f.Trace)}
	return slices.DeleteFunc(headers, func(h recordbatch.RecordHeader) bool { return len(h.Value) == 0 })
}

func header(key string, value any) recordbatch.RecordHeader {
	return recordbatch.RecordHeader{Key: key, Value: []byte(fmt.Sprint(value))}
}
