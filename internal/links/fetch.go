package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema"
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
	frozen   bool // the source may have gone back in time (M6)
	blocked  bool // see refetch.go
	reached  bool // this leader has had a response for the partition
	// last is set if the fetch starts at the last imported offset to compare it (M6).
	last    *lastOffset
	schemas schemaState
	// tombstonesLost means that the source may have compacted away deletions of keys that the mirror has.
	compacts, tombstonesLost bool

	response *kmsg.FetchResponseTopicPartition // nil without an error if the source has throttled the fetch
	named    [2][]schema.Ref                   // by the keys and by the values
	added    []recordbatch.Header              // as the source has them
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
func (l *link) fetchFrom(ctx context.Context, broker int32, w *worker) {
	for received := 0; ctx.Err() == nil; {
		fetches, pause := l.claimFetches(broker)
		if len(fetches) == 0 {
			w.fetch.await(ctx, pause)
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
		var throttle time.Duration
		w.isPolling.Store(true)
		received, throttle, err = l.request(ctx, broker, live, grant)
		w.isPolling.Store(false)
		resume := time.Now().Add(throttle)
		for _, f := range live {
			if f.err = err; err == nil && (f.response != nil || throttle == 0) {
				f.err = l.receive(ctx, f)
			}
		}
		schemaCtx, cancel := context.WithTimeout(ctx, schemaWait)
		for _, f := range live {
			if err := l.copyNamed(schemaCtx, f); err != nil {
				f.part, f.added, f.err = nil, nil, err // drops the buffered batches
			} else {
				parts = append(parts, f.part)
			}
		}
		cancel()
		_ = l.s.cfg.Importer.Flush(ctx, parts...) // finish reads each error
		l.memory.release(grant)
		l.finish(fetches, received, throttle)
		wait.Sleep(ctx, time.Until(resume)) // here it holds no memory, and does not count toward requestTimeout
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
		if m.fetching || now.Before(m.retryAt) || l.mustDelayRefetch(m, now) {
			pause = retryDelay / 4
			continue
		}
		t, _ := l.s.cfg.Catalog.Lookup(m.topic.Name)
		life := time.Duration(*cmp.Or(t.Config.DeleteRetentionMS, new(int64(86_400_000)))) * time.Millisecond
		m.fetching = true
		fetches = append(fetches, &fetch{
			m: m, claimed: now, schemas: m.schemas, part: m.part, sourceID: m.sourceID, reached: !m.contact.IsZero(), compacts: t.Config.Compacts(),
			verify:         !m.verified || m.part == nil, // the pause after a failed write may hide a lost connection
			frozen:         l.isFrozen(m),
			blocked:        !m.blockedSince.IsZero(),
			tombstonesLost: t.Config.Compacts() && m.end > 0 && now.Sub(m.caughtUp) > max(life, minTombstoneLife),
		})
	}
	return fetches, pause
}

// prepare reopens the partition after a failed write, and reads the record to compare.
func (l *link) prepare(ctx context.Context, f *fetch) (err error) {
	m := f.m
	if f.part == nil {
		part, err := l.s.cfg.Importer.Open(m.topic, m.index)
		if err != nil || part.Generation != m.generation {
			return topology.ErrNotLeader
		}
		f.part = part
	}
	if f.part.Observe = f.observe; !f.verify {
		return nil
	}
	last, ok, err := l.s.lastBatch(ctx, &m.topic, m.index, f.part.Next())
	if ok {
		f.last = &lastOffset{batchStart: last.Header.BaseOffset}
		f.last.fingerprint, err = f.fingerprint(last.Header, last.Bytes)
	}
	return err
}

// request sends one Fetch, sets each response and returns the bytes received. A source whose quota is
// exceeded asks for a pause, and Kafka then omits all partitions (KIP-219).
func (l *link) request(ctx context.Context, broker int32, fetches []*fetch, g grant) (received int, throttle time.Duration, _ error) {
	if len(fetches) == 0 {
		return 0, 0, nil
	}
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 1, int32(g.maxBytes), int32(g.maxWait.Milliseconds())
	if l.RateLimit > 0 {
		req.MaxBytes = int32(min(g.maxBytes, l.RateLimit/4))
	}
	if l.Jobs {
		req.Rack = topology.StandbyRack
	}
	type key struct {
		topic     string
		id        [16]byte
		partition int32
	}
	byKey, topics := map[key]*fetch{}, map[string]int{}
	rand.Shuffle(len(fetches), func(i, j int) { fetches[i], fetches[j] = fetches[j], fetches[i] }) // the first ones may fill the response
	blockedFirst(fetches)
	for _, f := range fetches {
		name, p := f.m.topic.Name, kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(f.m.index), int64(f.offset()), req.MaxBytes/int32(min(4, len(fetches)))
		if f.blocked {
			p.PartitionMaxBytes = 1
		}
		if _, ok := topics[name]; !ok {
			topics[name], req.Topics = len(req.Topics), append(req.Topics, kmsg.FetchRequestTopic{Topic: name, TopicID: f.sourceID})
		}
		req.Topics[topics[name]].Partitions = append(req.Topics[topics[name]].Partitions, p)
		byKey[key{topic: name, partition: p.Partition}], byKey[key{id: f.sourceID, partition: p.Partition}] = f, f
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := l.src.Fetch(ctx, broker, req)
	if err != nil {
		return 0, 0, fmt.Errorf("fetch from broker %d of the source: %w", broker, err)
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if f := byKey[key{t.Topic, t.TopicID, t.Partitions[i].Partition}]; f != nil {
				f.response = &t.Partitions[i]
				received += len(f.response.RecordBatches)
			}
		}
	}
	if ms, pending := resp.Throttle(); pending && ms > 0 { // older versions delay the response instead
		throttle = time.Duration(ms) * time.Millisecond
	}
	return received, throttle, nil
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
		if err := f.compare(h, batch); err != nil {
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
			err = f.part.Drop(h)
		} else if err = f.add(h, batch); h.Records > 0 {
			f.added = append(f.added, h)
		}
		if err != nil {
			return permanent{err}
		}
	}
	if f.last != nil && r.HighWatermark < int64(f.part.Next()) {
		if f.frozen { // a Skein source confirms the end that it lists (P12)
			return l.resolveRange(ctx, f)
		}
		return errBehind(topology.Offset(r.HighWatermark), f.part.Next())
	}
	return nil
}

func (f *fetch) add(h recordbatch.Header, batch []byte) error {
	if f.part.Topic.Import.Jobs {
		return f.part.AddSkein(h, batch)
	}
	return f.part.AddKafka(h, batch)
}

// errBehind is not permanent, because a new leader of the source may report an old high watermark.
func errBehind(sourceEnd, end topology.Offset) error {
	return fmt.Errorf("the source ends at offset %d, and the mirror at %d: the source has lost records", sourceEnd, end)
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
		return permanent{divergence{errBehind(end, next)}}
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

// finish publishes the results of fetches, and releases their mirrors. A failed write casts no doubt on
// the source, so its response still counts: a full mirror needs the source's start to free space.
func (l *link) finish(fetches []*fetch, received int, throttle time.Duration) {
	l.s.metrics.bytes.WithLabelValues(l.Name).Add(float64(received))
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.RateLimit > 0 {
		// Up to a quarter of a second counts from before the request, so that its duration is not lost.
		from := now.Add(-time.Second / 4)
		from = wait.Later(from, l.resumeAt)
		l.resumeAt = from.Add(time.Duration(float64(received) / float64(l.RateLimit) * float64(time.Second)))
	}
	for _, f := range fetches {
		m := f.m
		current := m.end >= m.sourceStable && now.Sub(m.contact) < 4*fetchWait // what arrives is new
		if throttle > 0 {
			m.throttledUntil = now.Add(throttle)
		}
		var writeErr error
		endBefore := m.end
		if m.fetching, m.part, m.schemas = false, f.part, f.schemas; f.part != nil {
			m.end, f.part.Observe = max(m.end, f.part.Committed()), nil // it refers to the response
			writeErr = f.part.Err()
		}
		if writeErr != nil {
			m.part = nil
			m.retryAt = now.Add(retryDelay)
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
		failure := cmp.Or(writeErr, f.err)
		l.trackRefetch(f, failure, m.end > endBefore, now)
		if f.err != nil {
			l.report(m, failure)
			l.relocate.notify()
			continue
		}
		r := f.response
		if r == nil {
			continue
		}
		m.sourceStart, m.sourceStable, m.sourceEnd = topology.Offset(r.LogStartOffset), topology.Offset(r.LastStableOffset), topology.Offset(r.HighWatermark)
		m.missing = false
		if m.contact, m.asked = now, f.claimed; m.sourceStable < 0 {
			m.sourceStable = m.sourceEnd
		}
		if !m.verified {
			m.compared = now
		}
		if f.frozen && l.sign == "" {
			l.relocate.notify() // which also checks the history
		}
		if !m.failed {
			// A full or throttled response may have left out the record to compare.
			hasCompared := f.last == nil || received == 0 && throttle == 0 || r.LogStartOffset >= int64(m.end)
			hasPassed := f.verify && hasCompared && f.claimed.After(m.lost)
			if writeErr != nil || m.blockedSince.IsZero() { // a blocked mirror may have got no batch
				m.problem = writeErr
			}
			m.verified = m.verified || hasPassed
		}
		if m.end >= m.sourceStable {
			m.caughtUp = now
		}
		if f.skipped > 0 && writeErr == nil {
			m.skipped += f.skipped
			l.s.metrics.skipped.WithLabelValues(l.Name).Add(float64(f.skipped))
			l.log.Error().Str("topic", m.topic.Name).Int32("partition", int32(m.index)).Int64("offsets", f.skipped).
				Msg("the source deleted records before they were mirrored")
		}
	}
}
