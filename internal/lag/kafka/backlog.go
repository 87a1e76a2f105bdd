package kafka

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// Limits on reading consumers' backlogs. Kafka always returns at least one whole record batch.
const (
	concurrentFetches = 8
	fetchBytes        = 64 << 10
	fetchesPerBacklog = 16
	scanBudget        = 4 << 20 // bytes after which a scan round starts no more backlogs
	scanTimeout       = 5 * time.Second
	deniedBackoff     = 10 * time.Minute // before retrying a topic without READ permission
)

var errUnreadable = errors.New("partition is not readable")

// Written implements [lag.Dater] by fetching the first record at or after each place. It needs READ
// permission on the topic; places that cannot be read get the zero time.
func (s *Source) Written(ctx context.Context, at []lag.Place) ([]time.Time, error) {
	times := make([]time.Time, len(at))
	w := s.now.Load()
	if w == nil {
		return times, nil
	}
	var g errgroup.Group
	g.SetLimit(concurrentFetches)
	for i, place := range at {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error { times[i] = w.written(ctx, place); return nil })
	}
	_ = g.Wait() // none fails
	return times, ctx.Err()
}

func (w *watch) written(ctx context.Context, at lag.Place) time.Time {
	for range fetchesPerBacklog {
		got, err := w.fetch(ctx, at, 1)
		if err != nil || got.next <= at.Offset {
			break
		}
		if len(got.records) > 0 {
			return got.records[0].Timestamp
		}
		at.Offset = got.next
	}
	return time.Time{}
}

// watchBacklogs scans twice per refresh, so that a gap is known before it can affect a status.
func (w *watch) watchBacklogs(ctx context.Context) {
	for wait.Sleep(ctx, w.OffsetRefresh/2) {
		if health := w.state(); health.Up && health.Ready {
			w.scanBacklogs(ctx)
		}
	}
}

// scanBacklogs reports a [lag.Gap] for as many unscanned backlogs as one round's limits allow.
func (w *watch) scanBacklogs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	var spent atomic.Int64
	var g errgroup.Group
	g.SetLimit(concurrentFetches)
	for _, span := range w.out.Unscanned() {
		if ctx.Err() != nil || spent.Load() >= scanBudget {
			break
		}
		g.Go(func() error { return w.scan(ctx, span, &spent) })
	}
	if err := g.Wait(); err != nil {
		w.log.Debug().Err(err).Msg("cannot scan a backlog; using the offset difference as its lag")
	}
}

func (w *watch) scan(ctx context.Context, span lag.Span, spent *atomic.Int64) error {
	gap, at := lag.Gap{Span: span}, span.Place
	for range fetchesPerBacklog {
		got, err := w.fetch(ctx, at, fetchBytes)
		if err != nil {
			return err
		}
		spent.Add(int64(got.bytes))
		if got.next <= at.Offset {
			break // an open transaction, whose records count as lag
		}
		for _, r := range got.records {
			if r.Offset < span.End {
				gap.Records++
			}
		}
		at.Offset = min(got.next, span.End)
		gap.Empty = at.Offset - span.Offset - gap.Records
		if at.Offset == span.End || gap.Empty == 0 { // a dense log is not worth reading further
			break
		}
	}
	w.out.Observe(gap)
	return nil
}

// fetched is what a read_committed consumer receives from one fetch.
type fetched struct {
	records []*kgo.Record
	next    int64 // offset of the next fetch
	bytes   int
}

func (w *watch) fetch(ctx context.Context, at lag.Place, maxBytes int32) (fetched, error) {
	leader, req := w.fetchRequest(at, maxBytes)
	if req == nil {
		return fetched{}, errUnreadable
	}
	resp, err := req.RequestWith(ctx, w.cl.Broker(int(leader)))
	if err != nil {
		return fetched{}, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return fetched{}, cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errUnreadable)
	}
	raw := &resp.Topics[0].Partitions[0]
	opts := kgo.ProcessFetchPartitionOpts{
		Topic: at.Topic, Partition: at.Partition, Offset: req.Topics[0].Partitions[0].FetchOffset, IsolationLevel: kgo.ReadCommitted(),
	}
	p, next := kgo.ProcessFetchPartition(opts, raw, kgo.DefaultDecompressor(), nil)
	if errors.Is(p.Err, kerr.TopicAuthorizationFailed) {
		w.topics.mu.Lock()
		defer w.topics.mu.Unlock()
		if t := w.topics.named[at.Topic]; t != nil {
			t.denied = time.Now()
		}
	}
	return fetched{p.Records, next, len(raw.RecordBatches)}, p.Err
}

// fetchRequest returns nil if the partition has no reachable leader or may not be read.
func (w *watch) fetchRequest(at lag.Place, maxBytes int32) (leader int32, req *kmsg.FetchRequest) {
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	t := w.topics.named[at.Topic]
	if t == nil || at.Partition < 0 || int(at.Partition) >= len(t.leaders) || time.Since(t.denied) < deniedBackoff {
		return 0, nil
	}
	if leader = t.leaders[at.Partition]; leader < 0 || time.Since(w.topics.silent[leader]) < silence {
		return 0, nil
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = at.Partition, max(at.Offset, t.starts[at.Partition]), maxBytes
	req = kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxBytes, req.IsolationLevel = -1, maxBytes, 1 // read_committed
	req.Topics = []kmsg.FetchRequestTopic{{Topic: at.Topic, TopicID: t.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return leader, req
}
