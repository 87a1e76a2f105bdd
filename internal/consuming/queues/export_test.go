package queues

import (
	"context"
	"errors"

	"github.com/skeinmq/skein/internal/consuming/queues/ledger"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// LoseDeletion deletes a queue as if its ledgers had confirmed that, lost it, and been loaded again.
func (s *Service) LoseDeletion(ctx context.Context, name string) error {
	old, revision, err := s.stored(ctx, name)
	if err != nil {
		return err
	}
	d := *old
	d.Revision, d.Deleted, d.Synced = revision, true, true
	_, err = s.put(ctx, old, &d)
	for _, pt := range s.partitions.all() {
		pt.unaudited.Store(true)
	}
	return err
}

// WrapAppender replaces the writer of the ledgers. None may be open yet.
func (s *Service) WrapAppender(wrap func(statelog.Appender) statelog.Appender) {
	s.cfg.Appender = wrap(s.cfg.Appender)
}

// ReceiptOfUnknownTopic returns a valid receipt for a topic ID that the cluster never had.
func ReceiptOfUnknownTopic(queue string) string {
	var r receipt
	r.log.Topic[0] = 1
	return newReceiptCodec(queue).encode(r)
}

// BeginWalk opens partition 0 as a purge or a list does, and returns the step that ends those.
func (j *Jobs) BeginWalk(ctx context.Context, queue, topic string) (confirm func() error, _ error) {
	t, err := j.s.cfg.Topics.Find(ctx, topic)
	if err != nil {
		return nil, err
	}
	reader, err := j.openReader(ctx, new(newQueuePartition(ctx, queue, &t, 0)))
	return func() error {
		defer reader.close()
		return reader.submit(ctx, func(*ledger.Queue) {})
	}, err
}

// LoseChanges puts a queue's ledgers back to their start, as if they were loaded before anything was stored.
func (s *Service) LoseChanges(ctx context.Context, queue string) (failure error) {
	for _, pt := range s.partitions.all() {
		var err error
		stored := pt.submit(ctx, queue, func(m *ledger.Machine, q *ledger.Queue) { err = m.Restore(q.Definition, &ledger.State{}) })
		failure = errors.Join(failure, stored.wait(ctx), err)
	}
	return failure
}

// WithTopics returns a copy of v whose topic catalog is wrapped.
func (v *SQS) WithTopics(wrap func(SQSTopics) SQSTopics) *SQS { return NewSQS(v.s, wrap(v.topics)) }
