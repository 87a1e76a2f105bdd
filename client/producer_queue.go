package client

import (
	"errors"
	"slices"
	"time"
)

// maxBatches is the broker's limit on the batches of one partition in a request.
const maxBatches = 64

// lane queues the batches of one partition, and has at most one request in flight. Producer.mu
// guards its fields, except where noted.
type lane struct {
	p         *Producer
	topic     *producerTopic
	partition int32

	open    *batch   // takes records; nil: none
	queue   []*batch // closed, oldest first
	waiting int      // bytes of open and queue
	busy    bool     // waiting in sender, or in flight
	sender  *sender  // the one that it joined last
	failing bool     // its last request needed a retry

	accepted, answered int64 // records

	// Owned by the goroutine that has the lane in flight.

	separateUntil time.Time // it shares no request before this time

	producer int64
	epoch    int16
	next     int32      // sequence number of the next record
	placed   *topicInfo // by which what is under way was placed
	back     []*batch   // of what was under way: not written, and to be placed anew
	compress *payoff
}

func newLane(t *producerTopic, partition int32) *lane {
	l := &lane{p: t.p, topic: t, partition: partition, producer: t.p.id}
	if t.p.cfg.Compression == Zstd {
		l.compress = &t.payoff
	}
	return l
}

// add puts a record into the open batch and sees that it is sent. p.mu is held.
func (l *lane) add(r *Record, done func(Receipt, error), cost int) {
	now := time.Now()
	if l.open != nil && !l.fits(cost, now) {
		l.close()
	}
	if l.open == nil {
		l.open = newBatch(now, l.p.c.meta.clock())
	}
	before := l.open.size()
	l.open.add(r, now, done, cost)
	l.waiting += l.open.size() - before
	l.accepted++
	if l.open.size() >= l.p.cfg.BatchBytes {
		l.close()
	}
	l.schedule()
}

// schedule passes an idle lane that has records to a sender. p.mu must be held.
func (l *lane) schedule() {
	t := l.topic
	if l.busy || t.next != nil || l.open == nil && len(l.queue) == 0 {
		return
	}
	switch leader := t.info.leaders[l.partition]; {
	case leader < 0 || l.failing || time.Now().Before(l.separateUntil):
		l.sender = newSender(t)
	case t.senders[leader] == nil:
		l.sender = newSender(t)
		t.senders[leader] = l.sender
	default:
		l.sender = t.senders[leader]
	}
	l.busy = true
	l.sender.add(l)
	if len(l.queue) > 0 {
		l.hurry()
	}
}

// release ends the lane's request and schedules the next one. p.mu must be held.
func (l *lane) release(retried bool) {
	l.queue = slices.Insert(l.queue, 0, l.back...)
	l.back, l.busy, l.failing = nil, false, retried
	l.topic.returned()
	l.schedule()
	l.hurry() // its records may be older than those that the sender waits for
}

// fits tells whether the open batch takes one more record. p.mu is held.
func (l *lane) fits(cost int, now time.Time) bool {
	b := l.open
	return b.size()+cost <= l.p.cfg.BatchBytes && b.count < maxCount && now.Sub(b.born) <= max(batchGrace, l.p.cfg.Linger)
}

// close takes no more records into the open batch. p.mu is held.
func (l *lane) close() {
	l.queue = append(l.queue, l.open)
	l.open = nil
	l.hurry()
}

// hurry makes the lane's sender check whether a request is due. p.mu must be held.
func (l *lane) hurry() {
	if l.busy {
		l.sender.signal()
	}
}

// take removes the batches for the next request. If there are none, or the topic is about to be
// repartitioned, the lane becomes idle. p.mu must be held.
func (l *lane) take() []*batch {
	if l.topic.next != nil {
		l.busy = false
		return nil
	}
	n, bytes := 0, 0
	for _, b := range l.queue {
		// Batches of one request stand or fall together, so they are of about one age.
		if n > 0 && (bytes+b.size() > l.p.cfg.MaxRequestBytes || n == maxBatches || b.born.Sub(l.queue[0].born) > batchGrace) {
			break
		}
		bytes += b.size()
		n++
	}
	l.placed = l.topic.info
	taken := slices.Clone(l.queue[:n])
	if b := l.open; n == len(l.queue) && b != nil && (n == 0 || n < maxBatches && bytes+b.size() <= l.p.cfg.MaxRequestBytes &&
		b.born.Sub(taken[0].born) <= batchGrace) {
		taken = append(taken, b)
		bytes += b.size()
		l.open = nil
	}
	l.queue = slices.Delete(l.queue, 0, n)
	l.waiting -= bytes
	l.busy = len(taken) > 0
	if !l.busy {
		return nil
	}
	l.topic.underWay++
	return taken
}

// deliver writes pt and completes its records. It splits batches that the broker rejects as
// invalid, so that only the invalid records fail.
func (l *lane) deliver(pt *part) {
	batches := pt.batches
	err := l.store(pt)
	if err == nil {
		pt.acknowledge()
		return
	}
	l.renew()
	there := true
	if refused(err) {
		var moved bool
		if there, moved = l.exists(err); moved {
			l.back = append(l.back, batches...)
			return
		}
	}
	if refused(err) && there && (len(batches) > 1 || batches[0].count > 1) {
		if len(batches) == 1 {
			batches = batches[0].split()
		}
		for _, b := range batches {
			if len(l.back) > 0 { // behind what was before it
				l.back = append(l.back, b)
				continue
			}
			single := &part{lane: l, batches: []*batch{b}}
			encodeParts(nil, []*part{single})
			l.deliver(single)
		}
		return
	}
	for _, b := range batches {
		l.answer(b, Receipt{}, err)
	}
}

// exists asks whether the topic still has the partition. Where it was made again with another number of them, what is under way
// has moved: it is placed anew, before all that waits.
func (l *lane) exists(err error) (there, moved bool) {
	_ = l.p.c.lookUpTopic(l.topic.name).wait(l.p.life)
	_, info := l.p.c.leader(l.topic.name, l.partition)
	if info == nil {
		return true, false
	}
	if !l.placed.differs(info) && !errors.Is(err, errMadeAgain) {
		return int(l.partition) < info.partitions, false
	}
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	l.topic.next = info
	return false, true
}

// answer tells the records of a batch what became of it. r is the receipt of the first.
func (l *lane) answer(b *batch, r Receipt, err error) {
	p := l.p
	p.mu.Lock()
	if err == nil {
		l.topic.trouble = nil
	}
	p.room.give(b.cost)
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
	l.answered += int64(b.count)
	p.tell()
	p.mu.Unlock()
	b.free()
}
