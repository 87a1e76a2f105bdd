package queues

import (
	"context"
	"errors"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// LoseDeletion deletes a queue as if its ledgers had confirmed that, lost it, and been loaded again.
func (s *Service) LoseDeletion(ctx context.Context, name string) error {
	old, revision, err := s.Coordinator.stored(ctx, name)
	if err != nil {
		return err
	}
	d := *old
	d.Revision, d.Deleted, d.Synced = revision, true, true
	_, err = s.Coordinator.put(ctx, old, &d)
	for _, pt := range s.Leader.partitions.all() {
		pt.unaudited.Store(true)
	}
	return err
}

// WrapAppender replaces the writer of the ledgers. None may be open yet.
func (s *Service) WrapAppender(wrap func(statelog.Appender) statelog.Appender) {
	s.cfg.Appender = wrap(s.cfg.Appender)
}

// WrapCluster replaces the view of leadership. The service must be idle.
func (s *Service) WrapCluster(wrap func(statelog.Cluster) statelog.Cluster) {
	s.cfg.Cluster = wrap(s.cfg.Cluster)
}

// WrapTransport replaces the transport of the calls that extend leases and read jobs. The service must be idle.
func (s *Service) WrapTransport(j *Jobs, wrap func(call.Transport) call.Transport) {
	set := call.NewSet(s.cfg.Self, wrap(s.cfg.Cluster))
	s.settle = call.New(set, "queues/settle", s.Leader.handleSettle)
	s.find = call.New(set, "queues/find", s.Coordinator.handleFind)
	j.job = call.New(set, "queues/job", withReader(s.Leader, j.handleAwaitedJob))
	j.awaited = call.New(set, "queues/awaited", j.handleAwaitedJobs)
}

// AroundPlanSeek makes each seek call fn before and after it resolves its targets. The service must be idle.
func (s *Service) AroundPlanSeek(fn func()) {
	plan := s.cfg.PlanSeek
	s.cfg.PlanSeek = func(ctx context.Context, group string, r topology.SeekRequest, from map[topology.Partition]topology.Offset) ([]topology.PositionChange, error) {
		fn()
		defer fn()
		return plan(ctx, group, r, from)
	}
}

// ReceiptOfUnknownTopic returns a valid receipt for a topic ID that the cluster never had.
func ReceiptOfUnknownTopic(queue string) string {
	var r receipt
	r.log.Topic[0] = 1
	return newReceiptCodec(queue).encode(r)
}

// BeginWalk opens partition 0 as a purge or a list does, and returns the step that ends those.
func (ld *Leader) BeginWalk(ctx context.Context, queue, topic string) (confirm func() error, _ error) {
	t, err := ld.cfg.Topics.Find(ctx, topic)
	if err != nil {
		return nil, err
	}
	reader, err := ld.openReader(ctx, new(newQueuePartition(ctx, queue, &t, 0)))
	return func() error {
		defer reader.close()
		return reader.submit(ctx, func(*ledger.Queue) {})
	}, err
}

// LoseChanges puts a queue's ledgers back to their start, as if they were loaded before anything was stored.
func (s *Service) LoseChanges(ctx context.Context, queue string) (failure error) {
	for _, pt := range s.Leader.partitions.all() {
		var err error
		stored := pt.submit(ctx, queue, func(m *ledger.Machine, q *ledger.Queue) { err = m.Restore(q.Definition, &ledger.State{}) })
		failure = errors.Join(failure, stored.wait(ctx), err)
	}
	return failure
}

// WithTopics returns a copy of v whose topic catalog is wrapped.
func (v *SQS) WithTopics(wrap func(SQSTopics) SQSTopics) *SQS {
	return &SQS{v.peers, v.cached, wrap(v.topics), v.groups}
}

// LeaderView is what a partition's leader knows during a change of leader.
type LeaderView struct {
	clusterview.Logs
	statelog.Cluster
	Watermarks []topology.Offset // one for each read; the last one stays
	Begins     topology.Offset   // where the leader's generation begins
	Deposed    bool
}

func (v *LeaderView) HighWatermark(topology.LogID) topology.Offset {
	watermark := v.Watermarks[0]
	if len(v.Watermarks) > 1 {
		v.Watermarks = v.Watermarks[1:]
	}
	return watermark
}

func (v *LeaderView) Begin(topology.LogID, token.Token) (topology.Offset, bool) {
	return v.Begins, true
}

func (v *LeaderView) Serve(start token.Token) (topology.Version, error) {
	if v.Deposed {
		return 0, topology.ErrNotLeader
	}
	return v.Cluster.Serve(start)
}

// ErrNoJob is the error that becomes a 404.
var ErrNoJob = errNoJob

// LookUpWith opens partition 0, and then looks for a job at or above the view's first high watermark.
func (ld *Leader) LookUpWith(ctx context.Context, queue, topic string, offset topology.Offset, view LeaderView) error {
	t, err := ld.cfg.Topics.Find(ctx, topic)
	if err != nil {
		return err
	}
	reader, err := ld.openReader(ctx, new(newQueuePartition(ctx, queue, &t, 0)))
	if err != nil {
		return err
	}
	defer reader.close()

	view.Logs = ld.cfg.Records
	view.Cluster = ld.cfg.Cluster
	viewed := &Leader{peers: &peers{}} // the running one must keep its configuration
	viewed.cfg.Records = &view
	viewed.cfg.Cluster = &view
	reader.cursor.leader = viewed
	_, err = reader.job(ctx, offset)
	reader.cursor.leader = ld
	return err
}

// WhileLocked calls fn while it holds the ledger of a topic's first partition.
func (ld *Leader) WhileLocked(ctx context.Context, topic string, fn func()) error {
	t, err := ld.cfg.Topics.Find(ctx, topic)
	if err != nil {
		return err
	}
	pt, err := ld.open(&t, 0)
	if err != nil {
		return err
	}
	return pt.shard.With(ctx, func(*ledger.Machine) { fn() })
}

// RetryDeadAfter opens partition 0, calls change, and then retries its first job as a dead letter does.
func (ld *Leader) RetryDeadAfter(ctx context.Context, queue, topic string, change func()) ([]deadletter.Outcome, error) {
	t, err := ld.cfg.Topics.Find(ctx, topic)
	if err != nil {
		return nil, err
	}
	reader, err := ld.openReader(ctx, new(newQueuePartition(ctx, queue, &t, 0)))
	if err != nil {
		return nil, err
	}
	defer reader.close()
	first, err := reader.job(ctx, 0)
	if err != nil {
		return nil, err
	}
	change()
	return handleRetry(ctx, reader, retryRequest{Jobs: []deadJob{{Timestamp: first.record.Timestamp}}})
}
