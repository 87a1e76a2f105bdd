package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// writeLetter makes one attempt at a dead letter. A record that no longer exists needs none.
func (ld *Leader) writeLetter(ctx context.Context, log topology.LogID, l *ledger.Letter) error {
	t, err := ld.topic(ctx, topicRef{TopicID: log.Topic})
	if err != nil || l.Queue.DeadLetterTopic == "" {
		return err
	}
	if t.Import.IsStandby() { // the source writes it
		return t.CheckQueues()
	}
	record, err := ld.cfg.Reads.Reader.CopyRecord(core.WithCaller(ctx, core.Caller{Principal: l.Queue.Creator}), t, log.Partition, l.Offset)
	if errors.Is(err, fetch.ErrNoRecord) {
		return nil
	} else if err != nil {
		return err
	}
	record.DropHeader(topology.HeaderDelay) // a queue on the dead-letter topic must not wait again
	record.DropHeader(topology.HeaderDeliverAt)
	letter := deadletter.Letter{
		Group: l.Queue.Name, Topic: t, Partition: log.Partition, Offset: l.Offset, Record: &record,
		Deliveries: l.Deliveries, Reason: l.Reason, Failure: l.Failure, FailedAt: l.FailedAt,
	}
	if l.Queue.KafkaConfigs[core.ShareLetterTopicConfig] == l.Queue.DeadLetterTopic {
		letter.Omitted = toKafkaLetter(&record, t.Name, log.Partition, l)
	}
	err = ld.applyRedrivePolicies(ctx, &letter, l.Queue.DeadLetterTopic)
	if err != nil {
		return err
	}
	_, err = letter.Write(ctx, ld.cfg.DeadLetters, l.Queue.DeadLetterTopic)
	return err
}

// toKafkaLetter gives a record the form of the dead letters of Kafka's share groups (KIP-1191). It
// returns how many bytes that removes.
func toKafkaLetter(r *recordbatch.Record, topic string, p topology.Partition, l *ledger.Letter) (omitted int) {
	const prefix = deadletter.KafkaHeaderPrefix
	copies := l.Queue.KafkaConfigs[core.ShareCopyRecordConfig] == "true"
	if !copies {
		omitted, r.Key, r.Value = r.Bytes(), nil, nil
	}
	r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), func(h recordbatch.RecordHeader) bool {
		tracesPath := strings.HasPrefix(h.Key, deadletter.HeaderPrefix) || strings.HasPrefix(h.Key, recordbatch.HiddenPrefix)
		return !copies && !tracesPath || strings.HasPrefix(h.Key, prefix)
	})
	message := l.Reason
	if message != core.ReasonRejected && l.Deliveries == l.Queue.MaxDeliveries {
		message = "Offset delivery count exceeded the threshold."
	}
	add := func(name string, value any) {
		r.Headers = append(r.Headers, recordbatch.RecordHeader{Key: prefix + name, Value: fmt.Append(nil, value)})
	}
	add("topic", topic)
	add("partition", int(p))
	add("offset", int64(l.Offset))
	add("group", l.Queue.Name)
	add("delivery.count", l.Deliveries)
	add("message", message)
	return omitted
}
