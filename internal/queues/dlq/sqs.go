package dlq

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// In an SQS dead-letter queue, each letter is also a message. It is open only until that message has finished,
// and closing it removes the message. The leader of the letters also has that queue's ledger, so it asks
// there. Writing a marker for each deleted message would instead need a second commit, and one for each purged letter.

// messagesPerLookup is how many letters are compared with the ledger at once.
const messagesPerLookup = 1024

// SQSQueues is implemented by *queues.Leader. Its methods take ascending offsets of a partition that this
// broker leads, and apply to the queue with the topic's name.
type SQSQueues interface {
	FinishedMessages(ctx context.Context, t *topology.Topic, p topology.Partition, offsets []topology.Offset) ([]bool, error)
	RemoveMessages(ctx context.Context, t *topology.Topic, p topology.Partition, offsets []topology.Offset) error
}

// isSQSQueue reports whether SQS clients have made a queue that delivers all records of a topic.
func (s *Service) isSQSQueue(ctx context.Context, t *topology.Topic) (bool, error) {
	if t.Partitions == 0 {
		return false, nil
	}
	q, err := s.cfg.Queues.FindQueue(ctx, core.Caller{}, t.Name)
	if errors.Is(err, topology.ErrUnknownGroup) {
		return false, nil
	}
	return q.SQS != nil && slices.Contains(q.Topics, t.Name) && len(q.Filter) == 0, err
}

// visitOpen is like index.visit, but passes over the letters whose messages have finished.
func (l *leader) visitOpen(ctx context.Context, log *letterLog, x *index, sel selection, take func(*entry) bool) (progress, error) {
	if !sel.IsSQSQueue {
		return x.visit(&sel, take), nil
	}
	ctx = core.WithCaller(ctx, log.caller)
	deadline := time.Now().Add(lookupTime)
	for {
		var letters []*entry
		var offsets []topology.Offset
		reached := x.visit(&sel, func(e *entry) bool {
			if len(letters) == messagesPerLookup {
				return false
			}
			letters = append(letters, e)
			offsets = append(offsets, e.offset)
			return true
		})
		if len(letters) == 0 {
			return reached, nil
		}
		finished, err := l.cfg.SQSQueues.FinishedMessages(ctx, &log.topic, log.partition, offsets)
		if err != nil {
			return progress{}, err
		}
		for i, e := range letters {
			if finished[i] && !e.isClosed() {
				continue
			}
			isTaken := take(e)
			if !isTaken {
				return progress{Next: e.offset}, nil
			}
		}
		if reached.Done || time.Now().After(deadline) {
			return reached, nil
		}
		sel.From = reached.Next
	}
}

// removeMessages removes the messages of the letters that the batch closes.
func (b *batch) removeMessages(ctx context.Context) error {
	if !b.req.IsSQSQueue {
		return nil
	}
	var offsets []topology.Offset
	for _, l := range b.letters {
		if l.fate.closesLetter() {
			offsets = append(offsets, l.offset)
		}
	}
	return b.cfg.SQSQueues.RemoveMessages(ctx, &b.log.topic, b.log.partition, offsets)
}
