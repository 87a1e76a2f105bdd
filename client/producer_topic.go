package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	maxRecordHeaders = 100
	maxHeaderName    = 255
)

// check refuses a record that no broker stores, whatever its topic.
func (p *Producer) check(r *Record) error {
	if len(r.Headers) > maxRecordHeaders {
		return invalid("headers: %d exceed the limit of %d", len(r.Headers), maxRecordHeaders)
	}
	for i := range r.Headers {
		name := r.Headers[i].Name
		if name == "" || len(name) > maxHeaderName || !utf8.ValidString(name) || strings.HasPrefix(name, hiddenPrefix) ||
			strings.ContainsFunc(name, func(c rune) bool { return c < 0x20 || c == 0x7f }) {
			return invalid("header %q: must be 1 to %d bytes of UTF-8 without control characters, and must not begin with %s", name, maxHeaderName, hiddenPrefix)
		}
	}
	if p.cfg.Manual && r.Partition < 0 {
		return invalid("partition: %d; must not be negative", r.Partition)
	}
	return nil
}

// producerTopic is what a producer has for one topic. Its fields are under Producer.mu.
type producerTopic struct {
	p        *Producer
	name     string
	info     *topicInfo        // nil: not known yet
	next     *topicInfo        // by which all is placed anew, as soon as nothing is under way; nil: nothing changes
	growths  uint64            // last seen value of metadata.growths
	underWay int               // lanes with a request
	lanes    []*lane           // by partition, nil where nothing was sent to yet
	senders  map[int32]*sender // by leader
	parked   []parkedRecord
	trouble  error // of the last attempt to store or look up something, nil when that went well
	unparked int   // how often parked records were placed or answered

	sticky *lane   // of records without a key, as long as its batch is open
	order  []int32 // partitions, so that neighbours have different leaders; nil: not computed yet
	turn   int     // in order

	payoff payoff
}

// parkedRecord waits until the partitions of its topic are known.
type parkedRecord struct {
	record Record // a copy
	done   func(Receipt, error)
	cost   int
	since  time.Time
}

// topic is what there is for a topic, made on first use. p.mu is held.
func (p *Producer) topic(name string) (*producerTopic, error) {
	if t := p.topics[name]; t != nil {
		return t, nil
	}
	if err := checkTopic(name); err != nil {
		return nil, err
	}
	t := &producerTopic{p: p, name: strings.Clone(name), senders: map[int32]*sender{}}
	p.topics[t.name] = t
	return t, nil
}

// park keeps a record until its topic is known. p.mu is held.
func (t *producerTopic) park(r *Record, done func(Receipt, error), cost int) {
	kept := *r
	kept.Key, kept.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	kept.Headers = slices.Clone(r.Headers)
	for i := range kept.Headers {
		kept.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
	now := time.Now()
	t.parked = append(t.parked, parkedRecord{kept, done, cost, now})
	if len(t.parked) == 1 {
		t.p.wg.Go(t.resolve)
	}
}

// resolve finds out the partitions of a topic, creating it where brokers do so on first use, and places what is parked.
func (t *producerTopic) resolve() {
	p, pauses := t.p, backoff{}
	defer p.c.callers.enter(t)()
	for {
		info, err := p.c.ensureTopic(p.life, t.name)
		if err == nil {
			p.mu.Lock()
			t.trouble = nil
			t.learn(info)
			parked := t.takeParked(len(t.parked))
			failed := map[int]error{}
			ahead := p.c.meta.clock()
			for i := range parked {
				if parked[i].record.Timestamp.IsZero() {
					parked[i].record.Timestamp = parked[i].since.Add(ahead)
				}
				if err := t.place(&parked[i].record, parked[i].done, parked[i].cost); err != nil {
					failed[i] = err
				}
			}
			p.mu.Unlock()
			for i := range parked {
				if err := failed[i]; err != nil {
					parked[i].fail(p, &notSentError{err})
				}
			}
			t.told()
			return
		}
		var failed []parkedRecord
		final := isDenied(err) || errors.Is(err, ErrInvalid) || errors.Is(err, ErrUnknownTopic) || errors.Is(err, ErrClusterMismatch) || p.life.Err() != nil
		p.mu.Lock()
		t.trouble = err
		n := len(t.parked)
		if !final {
			n = slices.IndexFunc(t.parked, func(r parkedRecord) bool { return time.Since(r.since) < p.cfg.Timeout })
			if n < 0 {
				n = len(t.parked)
			}
		}
		if n > 0 {
			failed = t.takeParked(n)
		}
		left := len(t.parked)
		p.mu.Unlock()
		if p.life.Err() != nil {
			err = ErrClosed
		}
		for _, r := range failed {
			r.fail(p, &sendError{topic: t.name, partition: -1, outcome: ErrNotWritten, err: err})
		}
		if len(failed) > 0 {
			t.told()
			if left == 0 {
				return
			}
		}
		p.c.log.Debug("failed to fetch topic metadata", "topic", t.name, "error", err)
		_ = pauses.wait(p.life, err)
	}
}

// takeParked takes the first n. p.mu is held.
func (t *producerTopic) takeParked(n int) []parkedRecord {
	taken := t.parked[:n:n]
	t.parked = slices.Clone(t.parked[n:])
	return taken
}

// told says that what was taken is placed or answered.
func (t *producerTopic) told() {
	t.p.mu.Lock()
	t.unparked++
	t.p.tell()
	t.p.mu.Unlock()
}

// fail answers a record that never came to a batch.
func (r *parkedRecord) fail(p *Producer, err error) {
	p.mu.Lock()
	p.room.give(r.cost)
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
	if _, err := c.send(ctx, anySeed, &call{method: http.MethodPut, path: "/v1/topics/" + url.PathEscape(name)}); err != nil {
		return nil, err
	}
	info, err = c.topic(ctx, name)
	if errors.Is(err, ErrUnknownTopic) { // another broker answered, which does not know yet
		err = fmt.Errorf("client: %w: topic %q was just created", ErrUnavailable, name)
	}
	return info, err
}

// learn takes note of what is known of the topic now. Where it was made again with another number of partitions, nothing more
// is sent until what is under way has come back: it goes before what waits. p.mu is held.
func (t *producerTopic) learn(info *topicInfo) {
	switch {
	case info == nil || t.info == info || t.info != nil && info.grewTo(t.info):
	case t.next != nil:
		t.next = info
	case t.info == nil || !t.info.differs(info):
		t.adopt(info)
	case t.underWay > 0:
		t.next = info
	default:
		t.adopt(info)
		t.move()
	}
}

// returned says that a lane has no request any more. p.mu is held.
func (t *producerTopic) returned() {
	if t.underWay--; t.underWay > 0 || t.next == nil {
		return
	}
	info := t.next
	t.next = nil
	t.adopt(info)
	t.move()
}

// adopt goes by info from now on. p.mu is held.
func (t *producerTopic) adopt(info *topicInfo) {
	again := t.info != nil && t.info.id != info.id
	moved := t.info == nil || again || !slices.Equal(t.info.leaders, info.leaders)
	t.info = info
	if len(t.lanes) < info.partitions {
		t.lanes = append(t.lanes, make([]*lane, info.partitions-len(t.lanes))...)
	}
	if again {
		t.sticky = nil
	}
	if moved {
		t.order = nil
	}
}

// move places what waits anew: the topic was made again, with another number of partitions. Records of one key lie in one
// lane, so they keep their order. p.mu is held.
func (t *producerTopic) move() {
	var waiting [][]*batch
	for _, l := range t.lanes {
		if l == nil {
			continue
		}
		if l.open != nil {
			l.queue = append(l.queue, l.open)
		}
		waiting = append(waiting, l.queue)
		for _, b := range l.queue {
			l.answered += int64(b.count) // somewhere else
		}
		l.open, l.queue, l.waiting = nil, nil, 0
	}
	t.replace(slices.Concat(waiting...))
}

// replace places the records of batches, which are used up, by what is known of the topic now. p.mu is held.
func (t *producerTopic) replace(list []*batch) {
	t.p.moves++
	t.p.tell()
	var failed []func()
	for _, b := range list {
		for i, r := range b.records() {
			cost, done := r.size()+recordCost, b.done[i]
			if err := t.place(&r, done, cost); err != nil {
				failed = append(failed, func() { (&parkedRecord{done: done, cost: cost}).fail(t.p, &notSentError{err}) })
			}
		}
		b.free()
	}
	if len(failed) > 0 {
		t.p.wg.Go(func() {
			defer t.p.c.callers.enter(t)()
			for _, f := range failed {
				f()
			}
		})
	}
}

// spread orders partitions so that those of each leader are as far apart as can be.
func spread(leaders []int32) []int32 {
	byLeader := map[int32][]int32{}
	var known []int32
	for p, l := range leaders {
		if byLeader[l] == nil {
			known = append(known, l)
		}
		byLeader[l] = append(byLeader[l], int32(p))
	}
	order := make([]int32, 0, len(leaders))
	for i := 0; len(order) < len(leaders); i++ {
		for _, l := range known {
			if i < len(byLeader[l]) {
				order = append(order, byLeader[l][i])
			}
		}
	}
	return order
}

// place puts a record into the open batch of its partition. The topic is known. p.mu is held.
func (t *producerTopic) place(r *Record, done func(Receipt, error), cost int) error {
	if size, most := r.size(), t.info.maxRecordBytes; most > 0 && size > most {
		return fmt.Errorf("client: %w: the record has %d bytes; topic %q allows %d", ErrTooLarge, size, t.name, most)
	}
	l, err := t.choose(r, cost)
	if err != nil {
		return err
	}
	l.add(r, done, cost)
	return nil
}

func (t *producerTopic) choose(r *Record, cost int) (*lane, error) {
	if growths := t.p.c.meta.growths.Load(); growths != t.growths {
		t.growths = growths
		if _, info := t.p.c.leader(t.name, 0); info != nil && t.info.grewTo(info) {
			t.adopt(info)
		}
	}
	n, partition := t.info.partitions, int32(0)
	switch {
	case t.p.cfg.Manual:
		partition = r.Partition
	case t.p.cfg.Partitioner != nil:
		shown := *r // so that only here a record is on the heap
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
	return t.lane(partition), nil
}

func (t *producerTopic) lane(partition int32) *lane {
	if t.lanes[partition] == nil {
		t.lanes[partition] = newLane(t, partition)
	}
	return t.lanes[partition]
}

// keyless is the partition of a record without a key: that of the last one while its batch is open, else the next one where
// nothing is under way, else that with the least waiting.
func (t *producerTopic) keyless(cost int) *lane {
	if t.sticky != nil && t.sticky.open != nil && t.sticky.fits(cost, time.Now()) {
		return t.sticky
	}
	if t.order == nil {
		t.order = spread(t.info.leaders)
		if t.turn == 0 || t.turn >= len(t.order) {
			t.turn = rand.IntN(len(t.order))
		}
	}
	var best *lane
	for range t.order {
		t.turn = (t.turn + 1) % len(t.order)
		l := t.lane(t.order[t.turn])
		if !l.busy && t.info.leaders[l.partition] >= 0 {
			best = l
			break
		}
		if best == nil || l.waiting < best.waiting {
			best = l
		}
	}
	t.sticky = best
	return best
}
