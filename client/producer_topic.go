package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	maxRecordHeaders = 100
	maxHeaderName    = 255

	// topicSweepInterval is as long as brokers remember an idle producer, so new IDs take no more of their memory.
	topicSweepInterval = 24 * time.Hour
)

// check validates a record against the limits that do not depend on its topic.
func (p *Producer) check(r *Record) error {
	if len(r.Headers) > maxRecordHeaders {
		return invalid("headers: %d exceed the limit of %d", len(r.Headers), maxRecordHeaders)
	}
	for i := range r.Headers {
		name := r.Headers[i].Name
		if checkName("header", name, maxHeaderName) != nil || strings.HasPrefix(name, hiddenPrefix) {
			return invalid("header %q: must be 1 to %d bytes of UTF-8 without control characters, and must not begin with %s", name, maxHeaderName, hiddenPrefix)
		}
	}
	if p.cfg.Manual && r.Partition < 0 {
		return invalid("partition: %d; must not be negative", r.Partition)
	}
	return nil
}

// producerTopic is a producer's state for one topic. Producer.mu guards its fields.
type producerTopic struct {
	p        *Producer
	name     string
	id       int64             // the first producer ID of its queues; a topic that was forgotten starts its sequences again
	used     bool              // since the last sweep
	info     *topicInfo        // nil until the metadata is known
	next     *topicInfo        // if not nil, records are repartitioned by it once no request is in flight
	growths  uint64            // last seen value of metadata.growths
	inFlight int               // queues with a request
	queues   []*partitionQueue // by partition; nil until first used
	senders  map[int32]*sender // by leader
	parked   []parkedRecord
	lastErr  error // of the last produce request or lookup; nil after a success
	unparked int   // counts the times that parked records were assigned or failed

	sticky *partitionQueue // receives keyless records while its batch is open
	order  []int32         // partitions, alternating between leaders; nil until computed
	cursor int             // index in order

	compression compressionStats
}

// parkedRecord is a record that waits for its topic's metadata.
type parkedRecord struct {
	record Record // a copy
	done   func(Receipt, error)
	cost   int
	since  time.Time
	err    error // why it cannot be sent
}

// topic returns the state of a topic, creating it on first use. p.mu must be held.
func (p *Producer) topic(name string) (*producerTopic, error) {
	if t := p.topics[name]; t != nil {
		t.used = true
		return t, nil
	}
	if err := checkTopic(name); err != nil {
		return nil, err
	}
	p.forgetUnusedTopics()
	t := &producerTopic{p: p, name: strings.Clone(name), id: newProducerID(), used: true, senders: map[int32]*sender{}}
	p.topics[t.name] = t
	return t, nil
}

// forgetUnusedTopics keeps a producer from growing with topics that come and go. p.mu must be held.
func (p *Producer) forgetUnusedTopics() {
	if time.Since(p.swept) < topicSweepInterval {
		return
	}
	p.swept = time.Now()
	for name, t := range p.topics {
		if !t.used && !t.hasPendingRecords() {
			delete(p.topics, name)
		}
		t.used = false
	}
}

// hasPendingRecords reports whether a record awaits its result. p.mu must be held.
func (t *producerTopic) hasPendingRecords() bool {
	isPending := func(q *partitionQueue) bool { return q != nil && q.completed < q.accepted }
	return len(t.parked) > 0 || slices.ContainsFunc(t.queues, isPending)
}

// park keeps a copy of a record until its topic's metadata is known. p.mu must be held.
func (t *producerTopic) park(r *Record, done func(Receipt, error), cost int) {
	kept := *r
	kept.Key, kept.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	kept.Headers = slices.Clone(r.Headers)
	for i := range kept.Headers {
		kept.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
	t.parked = append(t.parked, parkedRecord{record: kept, done: done, cost: cost, since: time.Now()})
	if len(t.parked) == 1 {
		t.p.wg.Go(t.resolve)
	}
}

// resolve looks up the topic, auto-creating it if brokers allow that, and assigns the parked
// records to partitions. It fails them after a permanent error or their Timeout.
func (t *producerTopic) resolve() {
	p, retries := t.p, backoff{}
	defer p.c.callbacks.enter(t)()
	for {
		info, err := p.c.ensureTopic(p.ctx, t.name)
		if err == nil {
			p.mu.Lock()
			t.lastErr = nil
			t.update(info)
			parked := t.takeParked(len(t.parked))
			skew := p.c.meta.skew()
			for i := range parked {
				r := &parked[i]
				if r.record.Timestamp.IsZero() {
					r.record.Timestamp = r.since.Add(skew)
				}
				r.err = t.enqueue(&r.record, r.done, r.cost)
			}
			p.mu.Unlock()
			for _, r := range parked {
				if r.err != nil {
					r.fail(p, &notSentError{r.err})
				}
			}
			t.signalUnparked()
			return
		}
		final := isDenied(err) || errors.Is(err, ErrInvalid) || errors.Is(err, ErrUnknownTopic) || errors.Is(err, ErrClusterMismatch) || p.ctx.Err() != nil
		p.mu.Lock()
		t.lastErr = err
		n := len(t.parked)
		if !final {
			n = slices.IndexFunc(t.parked, func(r parkedRecord) bool { return time.Since(r.since) < p.cfg.Timeout })
			if n < 0 {
				n = len(t.parked)
			}
		}
		failed := t.takeParked(n)
		left := len(t.parked)
		p.mu.Unlock()
		if p.ctx.Err() != nil {
			err = ErrClosed
		}
		for _, r := range failed {
			r.fail(p, &sendError{topic: t.name, partition: -1, outcome: ErrNotWritten, err: err})
		}
		if len(failed) > 0 {
			t.signalUnparked()
			if left == 0 {
				return
			}
		}
		p.c.log.Debug("failed to fetch topic metadata", "topic", t.name, "error", err)
		_ = retries.wait(p.ctx, err)
	}
}

// takeParked removes and returns the n oldest parked records. p.mu must be held.
func (t *producerTopic) takeParked(n int) []parkedRecord {
	taken := t.parked[:n:n]
	t.parked = slices.Clone(t.parked[n:])
	return taken
}

// signalUnparked notifies Flush that the records from takeParked were assigned or have failed.
func (t *producerTopic) signalUnparked() {
	t.p.mu.Lock()
	t.unparked++
	t.p.broadcast()
	t.p.mu.Unlock()
}

// fail completes a record that is in no batch with err.
func (r *parkedRecord) fail(p *Producer, err error) {
	p.mu.Lock()
	p.buffer.release(r.cost)
	p.mu.Unlock()
	if r.done != nil {
		r.done(Receipt{}, err)
	}
}

// ensureTopic looks up a topic once, and auto-creates it if it is missing and was not pinned.
func (c *Client) ensureTopic(ctx context.Context, name string) (*topicInfo, error) {
	info, err := c.topic(ctx, name)
	if !errors.Is(err, ErrUnknownTopic) || c.pinnedTopic(name) != "" {
		return info, err
	}
	if _, err := c.send(ctx, anySeed, &call{method: http.MethodPut, path: topicPath(name)}); err != nil {
		return nil, err
	}
	info, err = c.topic(ctx, name)
	if errors.Is(err, ErrUnknownTopic) { // the lookup reached a broker that does not know it yet
		err = fmt.Errorf("client: %w: topic %q was just created", ErrUnavailable, name)
	}
	return info, err
}

// update applies new metadata. If the queued records must be repartitioned, sending stops until the
// requests in flight have ended, because their records precede the queued ones. p.mu must be held.
func (t *producerTopic) update(info *topicInfo) {
	switch {
	case info == nil || t.info == info || t.info != nil && info.grewTo(t.info):
	case t.next != nil:
		t.next = info
	case t.info == nil || !t.needsRepartition(info):
		t.adopt(info)
	case t.inFlight > 0:
		t.next = info
	default:
		t.adopt(info)
		t.repartition()
	}
}

// needsRepartition reports whether the queued records belong to other partitions under info. p.mu must
// be held.
func (t *producerTopic) needsRepartition(info *topicInfo) bool {
	movesKeysInOrder := t.info.grewTo(info) && info.keepsKeyOrder && t.p.hashesKeys()
	return movesKeysInOrder || t.info.differs(info)
}

// requestDone records the end of a queue's request, and repartitions after the last if that is due.
// p.mu must be held.
func (t *producerTopic) requestDone() {
	if t.inFlight--; t.inFlight > 0 || t.next == nil {
		return
	}
	info := t.next
	t.next = nil
	t.adopt(info)
	t.repartition()
}

// adopt makes info the current metadata. p.mu must be held.
func (t *producerTopic) adopt(info *topicInfo) {
	again := t.info != nil && t.info.id != info.id
	moved := t.info == nil || again || !slices.Equal(t.info.leaders, info.leaders)
	t.info = info
	if len(t.queues) < info.partitions {
		t.queues = append(t.queues, make([]*partitionQueue, info.partitions-len(t.queues))...)
	}
	if again {
		t.sticky = nil
	}
	if moved {
		t.order = nil
	}
}

// repartition reassigns all queued records after the topic's partitioning has changed. The records of
// a key are all in one queue, so they keep their order. p.mu must be held.
func (t *producerTopic) repartition() {
	var waiting []*batch
	for _, q := range t.queues {
		if q == nil {
			continue
		}
		if q.open != nil {
			q.closed = append(q.closed, q.open)
		}
		waiting = append(waiting, q.closed...)
		for _, b := range q.closed {
			q.completed += int64(b.count) // the new queues count them again
		}
		q.open, q.closed, q.waiting = nil, nil, 0
	}
	t.reassign(waiting)
}

// reassign enqueues the records of the batches by the current metadata, and frees the batches. p.mu
// must be held.
func (t *producerTopic) reassign(list []*batch) {
	t.p.repartitions++
	t.p.broadcast()
	var failed []parkedRecord
	for _, b := range list {
		for i, r := range b.records() {
			cost, done := r.size()+recordCost, b.done[i]
			if err := t.enqueue(&r, done, cost); err != nil {
				failed = append(failed, parkedRecord{done: done, cost: cost, err: err})
			}
		}
		b.free()
	}
	if len(failed) > 0 {
		t.p.wg.Go(func() {
			defer t.p.c.callbacks.enter(t)()
			for _, r := range failed {
				r.fail(t.p, &notSentError{r.err})
			}
		})
	}
}

// enqueue adds a record to the open batch of its partition. t.info must be known, and p.mu held.
func (t *producerTopic) enqueue(r *Record, done func(Receipt, error), cost int) error {
	if size, limit := r.size(), t.info.maxRecordBytes; limit > 0 && size > limit {
		return fmt.Errorf("client: %w: the record has %d bytes; topic %q allows %d", ErrTooLarge, size, t.name, limit)
	}
	q, err := t.chooseQueue(r, cost)
	if err != nil {
		return err
	}
	q.add(r, done, cost)
	return nil
}

func (t *producerTopic) chooseQueue(r *Record, cost int) (*partitionQueue, error) {
	if growths := t.p.c.meta.growths.Load(); growths != t.growths {
		t.growths = growths
		if _, info := t.p.c.leader(t.name, 0); info != nil && t.info.grewTo(info) && !t.needsRepartition(info) {
			t.adopt(info)
		}
	}
	n, partition := t.info.partitions, int32(0)
	switch {
	case t.p.cfg.Manual:
		partition = r.Partition
	case t.p.cfg.Partitioner != nil:
		shown := *r // a copy, so that r escapes to the heap only on this path
		partition = t.p.cfg.Partitioner(&shown, n)
	case len(r.Key) > 0:
		hash := partitioners[t.info.partitioner]
		if hash == nil {
			return nil, invalid("topic %q uses the unknown partitioner %q; upgrade the client", t.name, t.info.partitioner)
		}
		partition = hash(r.Key, n)
	default:
		return t.keyless(cost), nil
	}
	if partition < 0 || int(partition) >= n {
		t.p.c.refresh() // the partition may be new
		return nil, invalid("partition: %d; topic %q has partitions 0 to %d", partition, t.name, n-1)
	}
	return t.queue(partition), nil
}

func (t *producerTopic) queue(partition int32) *partitionQueue {
	if t.queues[partition] == nil {
		t.queues[partition] = newPartitionQueue(t, partition)
	}
	return t.queues[partition]
}

// keyless chooses the queue for a record without a key: the previous one while its batch is open,
// otherwise the next idle one, otherwise the one with the fewest queued bytes.
func (t *producerTopic) keyless(cost int) *partitionQueue {
	if t.sticky != nil && t.sticky.open != nil && t.sticky.fits(cost, time.Now()) {
		return t.sticky
	}
	if t.order == nil {
		t.order = spread(t.info.leaders)
		if t.cursor == 0 || t.cursor >= len(t.order) {
			t.cursor = rand.IntN(len(t.order))
		}
	}
	var best *partitionQueue
	for range t.order {
		t.cursor = (t.cursor + 1) % len(t.order)
		q := t.queue(t.order[t.cursor])
		if !q.busy && t.info.leaders[q.partition] >= 0 {
			best = q
			break
		}
		if best == nil || q.waiting < best.waiting {
			best = q
		}
	}
	t.sticky = best
	return best
}

// spread orders partitions round-robin by leader.
func spread(leaders []int32) []int32 {
	byLeader := map[int32][]int32{}
	var known []int32
	for p, leader := range leaders {
		if byLeader[leader] == nil {
			known = append(known, leader)
		}
		byLeader[leader] = append(byLeader[leader], int32(p))
	}
	order := make([]int32, 0, len(leaders))
	for i := 0; len(order) < len(leaders); i++ {
		for _, leader := range known {
			if i < len(byLeader[leader]) {
				order = append(order, byLeader[leader][i])
			}
		}
	}
	return order
}
