package client

import (
	"errors"
	"slices"
	"time"
)

// maxBatches is the broker's limit on the batches of one partition in a request.
const maxBatches = 64

// partitionQueue queues the batches of one partition, and has at most one request in flight. Producer.mu
// guards its fields, except where noted.
type partitionQueue struct {
	p         *Producer
	topic     *producerTopic
	partition int32

	open    *batch   // accepts records; may be nil
	closed  []*batch // oldest first
	waiting int      // bytes in open and closed
	busy    bool     // waiting in sender, or in flight
	sender  *sender  // the sender that it joined last
	failing bool     // its last request needed a retry

	accepted, completed int64 // records

	// Owned by the goroutine that has the queue in flight.

	separateUntil time.Time // it shares no request before this time

	producer      int64
	epoch         int16
	sequence      int32      // of the next record
	partitionedBy *topicInfo // the metadata by which the records in flight were partitioned
	requeue       []*batch   // batches that were not written, and must be repartitioned
	compression   *compressionStats
	placement     placementHeader
}

func newPartitionQueue(t *producerTopic, partition int32) *partitionQueue {
	q := &partitionQueue{p: t.p, topic: t, partition: partition, producer: t.id}
	if t.p.cfg.Compression == Zstd {
		q.compression = &t.compression
	}
	return q
}

// add appends a record to the open batch and schedules the queue. p.mu must be held.
func (q *partitionQueue) add(r *Record, done func(Receipt, error), cost int) {
	now := time.Now()
	if q.open != nil && !q.fits(cost, now) {
		q.closeBatch()
	}
	if q.open == nil {
		q.open = newBatch(now, q.p.c.meta.skew())
	}
	before := q.open.size()
	q.open.add(r, now, done, cost)
	q.waiting += q.open.size() - before
	q.accepted++
	if q.open.size() >= q.p.cfg.BatchBytes {
		q.closeBatch()
	}
	q.schedule()
}

// schedule passes an idle queue that has records to a sender. p.mu must be held.
func (q *partitionQueue) schedule() {
	t := q.topic
	if q.busy || t.next != nil || q.open == nil && len(q.closed) == 0 {
		return
	}
	switch leader := t.info.leaders[q.partition]; {
	case leader < 0 || q.failing || time.Now().Before(q.separateUntil):
		q.sender = newSender(t)
	case t.senders[leader] == nil:
		q.sender = newSender(t)
		t.senders[leader] = q.sender
	default:
		q.sender = t.senders[leader]
	}
	q.busy = true
	q.sender.add(q)
	if len(q.closed) > 0 {
		q.wakeSender()
	}
}

// release ends the queue's request and schedules the next one. p.mu must be held.
func (q *partitionQueue) release(retried bool) {
	q.closed = slices.Insert(q.closed, 0, q.requeue...)
	q.requeue, q.busy, q.failing = nil, false, retried
	q.topic.requestDone()
	q.schedule()
	q.wakeSender() // its records may be older than those that the sender waits for
}

// fits reports whether the open batch can take another record. p.mu must be held.
func (q *partitionQueue) fits(cost int, now time.Time) bool {
	b := q.open
	return b.size()+cost <= q.p.cfg.BatchBytes && b.count < maxCount && now.Sub(b.created) <= max(maxBatchSpan, q.p.cfg.Linger)
}

// closeBatch closes the open batch. p.mu must be held.
func (q *partitionQueue) closeBatch() {
	q.closed = append(q.closed, q.open)
	q.open = nil
	q.wakeSender()
}

// wakeSender makes the queue's sender check whether a request is due. p.mu must be held.
func (q *partitionQueue) wakeSender() {
	if q.busy {
		q.sender.signal()
	}
}

// take removes the batches for the next request. If there are none, or the topic is about to be
// repartitioned, the queue becomes idle. p.mu must be held.
func (q *partitionQueue) take() []*batch {
	if q.topic.next != nil {
		q.busy = false
		return nil
	}
	n, bytes := 0, 0
	for _, b := range q.closed {
		// The batches of a request time out together, so they must be of similar age.
		if n > 0 && (bytes+b.size() > q.p.cfg.MaxRequestBytes || n == maxBatches || b.created.Sub(q.closed[0].created) > maxBatchSpan) {
			break
		}
		bytes += b.size()
		n++
	}
	q.partitionedBy = q.topic.info
	taken := slices.Clone(q.closed[:n])
	if b := q.open; n == len(q.closed) && b != nil && (n == 0 || n < maxBatches && bytes+b.size() <= q.p.cfg.MaxRequestBytes &&
		b.created.Sub(taken[0].created) <= maxBatchSpan) {
		taken = append(taken, b)
		bytes += b.size()
		q.open = nil
	}
	q.closed = slices.Delete(q.closed, 0, n)
	q.waiting -= bytes
	q.busy = len(taken) > 0
	if !q.busy {
		return nil
	}
	q.topic.inFlight++
	return taken
}

// deliver writes pt and completes its records. It splits batches that the broker rejects as
// invalid, so that only the invalid records fail.
func (q *partitionQueue) deliver(pt *part) {
	batches := pt.batches
	err := q.sendWithRetry(pt)
	if err == nil {
		pt.acknowledge()
		return
	}
	if reasonOf(err) == reasonPartitionsAdded {
		q.requeueUnwritten(pt, err)
		return
	}
	q.bumpEpoch()
	exists := true
	if isRejected(err) {
		var moved bool
		if exists, moved = q.checkPartition(err); moved {
			q.requeue = append(q.requeue, batches...)
			return
		}
	}
	if isRejected(err) && exists && (len(batches) > 1 || batches[0].count > 1) {
		if len(batches) == 1 {
			batches = batches[0].split()
		}
		for _, b := range batches {
			if len(q.requeue) > 0 { // keep the order behind requeued batches
				q.requeue = append(q.requeue, b)
				continue
			}
			single := &part{queue: q, batches: []*batch{b}}
			encodeParts(nil, []*part{single})
			q.deliver(single)
		}
		return
	}
	for _, b := range batches {
		q.complete(b, Receipt{}, err)
	}
}

// checkPartition refreshes the topic after a rejection and reports whether the partition exists.
// moved means that the topic was re-created with another partitioning: the batches in flight must
// then be repartitioned, ahead of the queued ones.
func (q *partitionQueue) checkPartition(err error) (exists, moved bool) {
	_ = q.p.c.lookUpTopic(q.topic.name).wait(q.p.ctx)
	_, info := q.p.c.leader(q.topic.name, q.partition)
	if info == nil {
		return true, false
	}
	if !q.partitionedBy.differs(info) && !errors.Is(err, errRepartitioned) {
		return int(q.partition) < info.partitions, false
	}
	q.p.mu.Lock()
	defer q.p.mu.Unlock()
	q.topic.next = info
	return false, true
}

// complete runs the callbacks of a batch and frees it. r is the receipt of its first record.
func (q *partitionQueue) complete(b *batch, r Receipt, err error) {
	p := q.p
	p.mu.Lock()
	if err == nil {
		q.topic.lastErr = nil
	}
	p.buffer.release(b.cost)
	p.mu.Unlock()
	for _, done := range b.done {
		if done != nil {
			done(r, err)
		}
		if err == nil {
			r.Offset++
		}
	}
	p.mu.Lock()
	q.completed += int64(b.count)
	p.broadcast()
	p.mu.Unlock()
	b.free()
}
