package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/importing"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	fetchWait  = 500 * time.Millisecond
	fetchBytes = 8 << 20 // of one response at most, unless its first batch is larger
	// minTombstoneLife keeps a short delete.retention.ms from failing a mirror in every restart (M7).
	minTombstoneLife = 10 * time.Minute
)

// fetch is one partition's share of a Fetch request. The goroutine that claimed it owns it.
type fetch struct {
	m        *mirror
	claimed  time.Time
	part     *importing.Partition
	sourceID [16]byte
	verify   bool
	reached  bool // this leader has had a response for the partition
	// last is the last imported batch, if the fetch starts within it to compare it (M6).
	last *recordbatch.Header
	// tombstonesLost means that the source may have compacted away deletions of keys that the mirror has.
	compacts, tombstonesLost bool

	response *kmsg.FetchResponseTopicPartition
	added    []recordbatch.Header // as the source has them
	skipped  int64
	err      error
}

func (f *fetch) offset() topology.Offset {
	if f.last != nil {
		return f.part.Next() - 1
	}
	return f.part.Next()
}

// fetchFrom mirrors the partitions that one source broker leads, with one request in flight.
func (l *link) fetchFrom(ctx context.Context, broker int32, wake signal) {
	for received := 0; ctx.Err() == nil; {
		fetches, pause := l.claimFetches(broker)
		if len(fetches) == 0 {
			wake.await(ctx, pause)
			continue
		}
		grant, err := l.memory.reserve(ctx, l.sourceLeaders(), received)
		if err != nil {
			return
		}
		var parts []*importing.Partition
		live := slices.DeleteFunc(slices.Clone(fetches), func(f *fetch) bool {
			f.err = l.prepare(ctx, f)
			return f.err != nil
		})
		received, err = l.request(ctx, broker, live, grant)
		for _, f := range live {
			if f.err = err; err == nil {
				f.err = l.receive(ctx, f)
			}
			parts = append(parts, f.part)
		}
		_ = l.s.cfg.Importer.Flush(ctx, parts...) // finish reads each error
		l.memory.release(grant)
		l.finish(fetches, received)
	}
}

// sourceLeaders counts the source brokers that the link fetches from.
func (l *link) sourceLeaders() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	brokers := map[int32]bool{}
	for _, m := range l.mirrors {
		brokers[m.broker] = true
	}
	return len(brokers)
}

// claimFetches returns the mirrors to fetch from a broker now, or else how long to wait.
func (l *link) claimFetches(broker int32) (fetches []*fetch, pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, pause := time.Now(), locateInterval
	if now.Before(l.resumeAt) {
		return nil, l.resumeAt.Sub(now)
	}
	for _, m := range l.mirrors {
		if m.broker != broker || m.failed || !l.leader(m).MayImport() {
			continue
		}
		if m.fetching || now.Before(m.retryAt) {
			pause = retryDelay / 4
			continue
		}
		t, _ := l.s.cfg.Catalog.Lookup(m.topic.Name)
		life := time.Duration(*cmp.Or(t.Config.DeleteRetentionMS, new(int64(86_400_000)))) * time.Millisecond
		m.fetching = true
		fetches = append(fetches, &fetch{
			m: m, claimed: now, part: m.part, sourceID: m.sourceID, verify: !m.verified, reached: !m.contact.IsZero(), compacts: t.Config.Compacts(),
			tombstonesLost: t.Config.Compacts() && m.end > 0 && now.Sub(m.caughtUp) > max(life, minTombstoneLife),
		})
	}
	return fetches, pause
}

// prepare reopens the partition after a failed write, and reads the batch to compare.
func (l *link) prepare(ctx context.Context, f *fetch) (err error) {
	m := f.m
	if f.part == nil {
		part, err := l.s.cfg.Importer.Open(m.topic, m.index)
		if err != nil || part.Generation != m.generation {
			return topology.ErrNotLeader
		}
		f.part = part
	}
	if !f.verify {
		return nil
	}
	last, ok, err := l.s.lastBatch(ctx, &m.topic, m.index, f.part.Next())
	if ok {
		f.last = &last.Header
	}
	return err
}

// request sends one Fetch, sets each response and returns the bytes received.
func (l *link) request(ctx context.Context, broker int32, fetches []*fetch, g grant) (received int, _ error) {
	if len(fetches) == 0 {
		return 0, nil
	}
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.SessionEpoch, req.IsolationLevel = -1, -1, 1 // read_committed (M4)
	req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 1, int32(g.maxBytes), int32(g.maxWait.Milliseconds())
	if l.RateLimit > 0 {
		req.MaxBytes = int32(min(g.maxBytes, l.RateLimit/4))
	}
	type key struct {
		topic     string
		id        [16]byte
		partition int32
	}
	byKey, topics := map[key]*fetch{}, map[string]int{}
	rand.Shuffle(len(fetches), func(i, j int) { fetches[i], fetches[j] = fetches[j], fetches[i] }) // the first ones may fill the response
	for _, f := range fetches {
		name, p := f.m.topic.Name, kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(f.m.index), int64(f.offset()), req.MaxBytes/int32(min(4, len(fetches)))
		if _, ok := topics[name]; !ok {
			topics[name], req.Topics = len(req.Topics), append(req.Topics, kmsg.FetchRequestTopic{Topic: name, TopicID: f.sourceID})
		}
		req.Topics[topics[name]].Partitions = append(req.Topics[topics[name]].Partitions, p)
		byKey[key{topic: name, partition: p.Partition}], byKey[key{id: f.sourceID, partition: p.Partition}] = f, f
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, l.src.Client.Broker(int(broker)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return 0, fmt.Errorf("fetch from broker %d of the source: %w", broker, err)
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if f := byKey[key{t.Topic, t.TopicID, t.Partitions[i].Partition}]; f != nil {
				f.response = &t.Partitions[i]
				received += len(f.response.RecordBatches)
			}
		}
	}
	return received, nil
}

// receive adds the batches of f's response to its partition.
func (l *link) receive(ctx context.Context, f *fetch) error {
	r := f.response
	switch {
	case r == nil:
		return errors.New("the source's response omits the partition")
	case r.ErrorCode == kerr.OffsetOutOfRange.Code:
		return l.resolveRange(ctx, f)
	case r.ErrorCode != 0:
		return fmt.Errorf("fetch from the source: %w", kerr.ErrorForCode(r.ErrorCode))
	}
	batches, err := upgradeFormat(r, f.offset())
	if err != nil {
		return permanent{err}
	}
	aborts := newAborts(r.AbortedTransactions)
	for len(batches) > 0 {
		h, err := recordbatch.Check(batches)
		if errors.Is(err, recordbatch.ErrShort) {
			break // Kafka cuts the last batch at the size limit
		} else if err != nil {
			return fmt.Errorf("the source's batch at offset %d: %w", f.part.Next(), err)
		}
		batch := batches[:h.Size()]
		batches = batches[h.Size():]
		if err := f.compare(h); err != nil {
			return err
		}
		dropped := aborts.drops(h)
		if h.Next() <= f.part.Next() {
			continue
		}
		if f.tombstonesLost && (h.BaseOffset > f.part.Next() || h.Sparse()) {
			return permanent{fmt.Errorf("the source has compacted offset %d while the mirror was behind for longer than delete.retention.ms, so deleted keys may survive here", f.part.Next())}
		}
		if dropped {
			err = f.part.SkipTo(h.Next())
		} else if err = f.part.AddKafka(h, batch); h.Records > 0 {
			f.added = append(f.added, h)
		}
		if err != nil {
			return permanent{err}
		}
	}
	if f.last != nil && r.HighWatermark < int64(f.part.Next()) {
		return errBehind(topology.Offset(r.HighWatermark), f.part.Next())
	}
	return nil
}

// errBehind is not permanent, because a new leader of the source may report an old high watermark.
func errBehind(sourceEnd, end topology.Offset) error {
	return fmt.Errorf("the source ends at offset %d, and the mirror at %d: the source has lost records", sourceEnd, end)
}

// compare checks the first batch of a verifying fetch against the last imported one (M6). It goes by
// offsets and the first timestamp, which survive the import.
func (f *fetch) compare(h recordbatch.Header) error {
	const deleteHorizon = 0x40 // the cleaner has replaced the first timestamp
	last := f.last
	f.last = nil
	switch {
	case last == nil || h.Sparse() || h.Attributes&deleteHorizon != 0 || h.BaseOffset >= last.Next():
		return nil // compaction leaves nothing to compare
	case last.Records == 0 && (f.compacts || h.Transactional()):
		return nil
	case last.Records > 0 && h.Next() == last.Next() && h.BaseTimestamp == last.BaseTimestamp:
		return nil
	case last.Records > 0 && f.response.RecordBatches[16] < 2: // upgradeFormat drew other boundaries
		return nil
	}
	return permanent{fmt.Errorf("the source has other records than the mirror at offset %d: it was truncated or restored", last.Next()-1)}
}

// resolveRange handles an offset that the source does not have: its start has passed the mirror (M7),
// or its end has fallen below it (M6).
func (l *link) resolveRange(ctx context.Context, f *fetch) error {
	start, err := l.sourceOffset(ctx, f.m, timeEarliest)
	if err != nil {
		return err
	}
	end, err := l.sourceOffset(ctx, f.m, timeLatest)
	if err != nil {
		return err
	}
	return f.skipTo(start, end)
}

// skipTo moves the partition into the source's range. What the source deleted before the mirror first
// reached it does not count as skipped.
func (f *fetch) skipTo(start, end topology.Offset) error {
	next := f.part.Next()
	switch {
	case end < next:
		return permanent{errBehind(end, next)}
	case start > next && (next > 0 || f.reached):
		f.skipped = int64(start - next)
	case start <= f.offset():
		return fmt.Errorf("the source rejects offset %d, between its start %d and its end %d", f.offset(), start, end)
	}
	f.response = &kmsg.FetchResponseTopicPartition{LogStartOffset: int64(start), LastStableOffset: int64(end), HighWatermark: int64(end)}
	if err := f.part.SkipTo(start); err != nil {
		return permanent{err}
	}
	return nil
}

// Timestamps of ListOffsets.
const (
	timeLatest   = -1
	timeEarliest = -2
)

// sourceOffset asks the source for the start or the high watermark of a partition.
func (l *link) sourceOffset(ctx context.Context, m *mirror, timestamp int64) (topology.Offset, error) {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = int32(m.index), timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: m.topic.Name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	l.mu.Lock()
	broker := m.broker
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, l.src.Client.Broker(int(broker)))
	if err == nil && (len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1) {
		err = errors.New("the response omits the partition")
	}
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		return 0, fmt.Errorf("list the source's offsets: %w", err)
	}
	return topology.Offset(resp.Topics[0].Partitions[0].Offset), nil
}

// finish publishes the results of fetches, and releases their mirrors.
func (l *link) finish(fetches []*fetch, received int) {
	l.s.metrics.bytes.WithLabelValues(l.Name).Add(float64(received))
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.RateLimit > 0 {
		// Up to a quarter of a second counts from before the request, so that its duration is not lost.
		from := now.Add(-time.Second / 4)
		if l.resumeAt.After(from) {
			from = l.resumeAt
		}
		l.resumeAt = from.Add(time.Duration(float64(received) / float64(l.RateLimit) * float64(time.Second)))
	}
	for _, f := range fetches {
		m := f.m
		current := m.end >= m.sourceStable && now.Sub(m.contact) < 4*fetchWait // what arrives is new
		if m.fetching, m.part = false, f.part; f.part != nil {
			m.end = max(m.end, f.part.Committed())
			if f.part.Err() != nil {
				m.part, f.err = nil, f.part.Err()
			}
		}
		for _, h := range f.added {
			if written := time.UnixMilli(h.MaxTimestamp); m.takeExpected(h) {
				continue
			} else if current || written.After(now) {
				m.foreign = now
			} else if written.After(m.foreign) {
				m.foreign = written
			}
		}
		l.acknowledge(m)
		if f.err != nil {
			l.report(m, f.err)
			l.relocate.notify()
			continue
		}
		r := f.response
		m.sourceStart, m.sourceStable, m.sourceEnd = topology.Offset(r.LogStartOffset), topology.Offset(r.LastStableOffset), topology.Offset(r.HighWatermark)
		if m.contact, m.asked = now, f.claimed; m.sourceStable < 0 {
			m.sourceStable = m.sourceEnd
		}
		if !m.failed {
			// A full response may have left out the batch to compare.
			m.problem, m.verified = nil, m.verified || f.verify && (f.last == nil || received == 0 || r.LogStartOffset >= int64(m.end))
		}
		if m.end >= m.sourceStable {
			m.caughtUp = now
		}
		if f.skipped > 0 {
			m.skipped += f.skipped
			l.s.metrics.skipped.WithLabelValues(l.Name).Add(float64(f.skipped))
			l.log.Error().Str("topic", m.topic.Name).Int32("partition", int32(m.index)).Int64("offsets", f.skipped).
				Msg("the source deleted records before they were mirrored")
		}
	}
}
