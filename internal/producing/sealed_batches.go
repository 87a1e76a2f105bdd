package producing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Sealer splits producing into two steps, for a caller that stores the batches in between.
type Sealer struct {
	p                 *Producer
	defaultPartitions func() int
}

// Sealer returns the two-step interface of p. defaultPartitions returns the partition count of an
// auto-created topic.
func (p *Producer) Sealer(defaultPartitions func() int) Sealer { return Sealer{p, defaultPartitions} }

// Seal applies the rules of a produce request to the records of r, and encodes one batch for each
// partition. Records without a key go to one partition of their topic, which keyless selects unless
// they prefer this zone. It creates missing topics only after all records prove valid.
func (s Sealer) Seal(ctx context.Context, c core.Caller, r *core.OutboxRequest, keyless token.Token) ([]core.SealedBatch, error) {
	if s.p.closing.Load() {
		return nil, topology.ErrShuttingDown
	}
	ctx = core.WithCaller(ctx, core.Caller{Principal: c.Principal}) // a new topic counts against its limits
	catalog := s.p.cfg.Topics
	topics := make([]topology.Topic, len(r.Topics))
	partitions := 0
	for i, in := range r.Topics {
		t, err := lookupTopic(catalog, in.Topic)
		if err == nil {
			err = ensureTopic(ctx, catalog, &t, true)
		}
		if errors.Is(err, topology.ErrUnknownTopic) {
			t.Partitions = s.defaultPartitions()
			if err = nil; r.MayCreate != nil {
				err = r.MayCreate(in.Topic)
			}
		}
		if err == nil {
			err = s.p.awaitGrowth(ctx, &t, time.Now().Add(maxPause))
		}
		if err == nil {
			err = s.check(ctx, &t, in.Records)
		}
		if err != nil {
			return nil, err
		}
		if partitions += len(groupByPartition(&t, in.Records, t.PartitionOf(keyless))); partitions > core.MaxOutboxPartitions {
			return nil, errTooManyPartitions
		}
		topics[i] = t
	}
	var batches []core.SealedBatch
	for i, in := range r.Topics {
		t := &topics[i]
		if t.ID == uuid.Nil {
			if err := ensureTopic(ctx, catalog, t, false); err != nil {
				return nil, err
			}
			if err := s.check(ctx, t, in.Records); err != nil {
				return nil, err
			}
		}
		if batches = s.encode(batches, t, in.Records, keyless); len(batches) > core.MaxOutboxPartitions {
			return nil, errTooManyPartitions
		}
	}
	return batches, nil
}

var errTooManyPartitions = fmt.Errorf("a transaction can write to at most %d partitions: %w", core.MaxOutboxPartitions, topology.ErrTooLarge)

// check validates records for t, which may be a placeholder. It refreshes t if it lacks a partition.
func (s Sealer) check(ctx context.Context, t *topology.Topic, records []core.OutboxRecord) error {
	if err := t.CheckOpen(); err != nil {
		return err
	}
	limit := min(s.p.cfg.Topics.EffectiveMaxRecordBytes(*t), maxClientRecordBytes)
	lowest, highest := s.p.nativeTimestamps(t)
	for i := range records {
		r := &records[i]
		if t.ID != uuid.Nil && int(r.Partition) >= t.Partitions {
			current, err := s.p.cfg.Topics.FindPartition(ctx, *t, r.Partition)
			if err != nil && !errors.Is(err, topology.ErrInvalid) {
				return err
			}
			*t = current
		}
		var err error
		switch ms := r.Timestamp; {
		case r.Bytes() > limit:
			return fmt.Errorf("record %d of the request, for topic %s: %w", r.Number, t.Name, core.RecordTooLarge(r.Bytes(), limit))
		case r.Key == nil && t.Config.Compacts():
			err = recordbatch.ErrNullKey
		case int(r.Partition) >= t.Partitions:
			err = fmt.Errorf("partition %d: must be 0 to %d", r.Partition, t.Partitions-1)
		case ms != core.NoTimestamp && (ms < lowest || ms > highest):
			err = fmt.Errorf("timestamp %d: outside the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms", ms)
		default:
			err = s.p.checkDelayHeaders(ctx, t, r.Headers)
		}
		if err != nil {
			return core.Invalid("record %d of the request, for topic %s: %w", r.Number, t.Name, err)
		}
	}
	return nil
}

// keylessPartition returns a partition with a near leader under keyless-routing=zone, and otherwise
// that of fallback. A repetition may get another one, because the coordinator deduplicates it.
func (c *Coalescer) keylessPartition(t *topology.Topic, fallback token.Token) topology.Partition {
	if c.cfg.Near != nil {
		if p, err := c.nextPartition(&stickyPartition{last: -1}, t, true); err == nil {
			return p
		}
	}
	return t.PartitionOf(fallback)
}

// groupByPartition returns the indexes of each partition's records.
func groupByPartition(t *topology.Topic, records []core.OutboxRecord, keyless topology.Partition) map[topology.Partition][]int {
	byPartition := map[topology.Partition][]int{}
	for i := range records {
		p := records[i].Partition
		if key := records[i].Key; p < 0 && key != nil {
			p = t.PartitionOfKey(key)
		} else if p < 0 {
			p = keyless
		}
		byPartition[p] = append(byPartition[p], i)
	}
	return byPartition
}

// encode appends the batches of t in partition order.
func (s Sealer) encode(batches []core.SealedBatch, t *topology.Topic, records []core.OutboxRecord, keyless token.Token) []core.SealedBatch {
	byPartition := groupByPartition(t, records, s.p.cfg.Coalescer.keylessPartition(t, keyless))
	now := s.p.cfg.Coalescer.now()
	b := newBuilder()
	defer freeBuilder(b)
	b.SetPayoff(nil)
	b.SetCodec(codecOf(t))
	for _, p := range slices.Sorted(maps.Keys(byPartition)) {
		b.Reset(now)
		contents := make([]core.SealedRecord, 0, len(byPartition[p]))
		for _, i := range byPartition[p] {
			r := records[i].Record
			if r.Timestamp == core.NoTimestamp || t.Config.UsesAppendTime() {
				r.Timestamp = now
			}
			b.Append(&r)
			contents = append(contents, core.SealedRecord{Number: records[i].Number, Timestamp: r.Timestamp})
		}
		sealed := core.SealedBatch{RoutedPartition: core.Routed(t, p), Records: b.Count(), Bytes: b.Seal(nil), Contents: contents}
		sealed.PlacedWith = max(0, placedWith(t))
		batches = append(batches, sealed)
	}
	return batches
}

// CheckReplicas returns an error unless a partition that this broker leads has the replicas that its
// topic requires (P15). With end > 0, they must also store the records below end, the last of which
// was appended in version.
func (s Sealer) CheckReplicas(ctx context.Context, t *topology.Topic, p topology.Partition, end topology.Offset, version topology.Version) error {
	co, dest := s.p.cfg.Coalescer, destinationIn(t, p)
	route, ok := co.cfg.Router.Route(dest.start)
	if !ok || !route.Here {
		return errNotHere
	}
	rule := co.copyRule(&dest, route.Generation.ID())
	if end == 0 {
		return rule.admit()
	}
	return rule.confirm(ctx, end, version, time.Now())
}

// CheckBacklog returns topology.ErrBacklogFull if unsettled jobs fill a partition that this broker
// leads (Q10). A transaction that is finishing jobs has an allowance.
func (s Sealer) CheckBacklog(t *topology.Topic, p topology.Partition, finishing bool) error {
	return s.p.checkBacklog(t, p, finishing, false)
}

// Append writes a batch from Seal, in the given generation only and without deduplication.
// ctx limits only the wait for memory: the pipeline bounds the write.
//
// After topology.ErrOutcomeUnknown the batch has an offset, so it is committed unless the generation
// ends first. After any other error it was not written.
func (s Sealer) Append(ctx context.Context, generation topology.Version, t *topology.Topic, p topology.Partition, encoded []byte) (topology.Offset, error) {
	h, err := recordbatch.ParseHeader(encoded)
	if err != nil {
		return 0, err
	}
	co, dest := s.p.cfg.Coalescer, destinationIn(t, p)
	lease, err := co.leaderBatches.await(ctx, int64(len(encoded)), workspaceWait)
	if err != nil {
		return 0, err
	}
	rb := &batch{
		dest: &dest, sealed: copyOf(encoded), records: int(h.Records), bytes: int64(recordbatch.DecodedSize(h, encoded)),
		pipelined: true, decided: true, sentFor: generation,
	}
	<-co.submit([]*batch{rb}, &inbound{lease: lease}).here
	return rb.base, rb.err
}
