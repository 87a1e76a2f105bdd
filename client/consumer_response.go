package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// arrived is an answer whose records are to be handed on.
type arrived struct {
	items []item
	held  *held
	tick  uint64
}

// pump hands on the records of one answer after the other, until ctx ends. So the next one is on its way meanwhile.
func (s *source) pump(ctx context.Context) {
	for {
		var a arrived
		select {
		case a = <-s.answers:
		case <-ctx.Done():
			return
		}
		if s.k.isBehind(a.held) {
			s.k.doneReading() // it stays unread, until all that is held comes again
			continue
		}
		var err error
		for i := range a.items {
			if err = s.takeItem(ctx, &a.items[i], a.held, &a.held.spans[i], a.tick); err != nil {
				break
			}
		}
		s.k.mu.Lock()
		a.held.left--
		if err != nil {
			a.held.spoiled = true
		}
		s.k.mu.Unlock()
		s.k.doneReading()
		s.signal()
	}
}

// isBehind tells whether something of an answer before h was left out: to hand on h would pass over it.
func (k *Consumer) isBehind(h *held) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := h.giver.held[:max(0, slices.Index(h.giver.held, h))]
	return slices.ContainsFunc(before, func(o *held) bool { return o.spoiled })
}

// doneReading notes that an answer was handed on to the end, or will not be.
func (k *Consumer) doneReading() {
	k.mu.Lock()
	k.reading--
	k.mu.Unlock()
	select {
	case k.read <- struct{}{}:
	default:
	}
}

// hold notes an answer, which is to be handed on.
func (s *source) hold(a *answer) ([]item, *held, error) {
	if !isItems(a.header.Get("Content-Type")) {
		return nil, nil, fmt.Errorf("%w: unexpected content type %q", errItem, a.header.Get("Content-Type"))
	}
	id := a.header.Get("Skein-Poll-Id")
	end := strings.LastIndexByte(id, '-')
	if end < 0 {
		return nil, nil, fmt.Errorf("%w: invalid poll ID %q", errItem, id)
	}
	var items []item
	for b := a.body; len(b) > 0; {
		it, rest, err := parseItem(b)
		if err != nil {
			return nil, nil, err
		}
		items, b = append(items, it), rest
	}
	broker, _, named := strings.Cut(id[:end], ".")
	if !named {
		broker = ""
	}
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	g := s.givers[broker]
	if g == nil {
		g = &giver{src: s, ordinal: -1}
		if ordinal, err := strconv.ParseInt(broker, 10, 32); err == nil {
			g.ordinal = int32(ordinal)
		}
		s.givers[broker] = g
	}
	g.deposed.Store(false)
	if nonce := id[:end]; g.nonce != nonce {
		g.kill()
		g.nonce, g.acked = nonce, ""
	}
	h := &held{id: id, since: time.Now(), giver: g, left: 1, large: len(a.body) >= largeAnswer, spans: make([]span, 0, len(items))}
	for i := range items {
		it := &items[i]
		topic, ok := k.topicName(it.topic)
		if !ok {
			return nil, nil, fmt.Errorf("%w: not subscribed to topic %q", errItem, it.topic)
		}
		p := k.place(topic, it.partition)
		p.giver = g
		h.spans = append(h.spans, span{place: p, first: it.first, next: it.next, retry: it.deliveries > 1})
	}
	g.held = append(g.held, h)
	k.reading++
	return items, h, nil
}

// takeItem hands on the records of an item, batch by batch.
func (s *source) takeItem(ctx context.Context, it *item, h *held, sp *span, tick uint64) error {
	at := it.first
	for b := it.chunks; len(b) > 0; {
		records, size, err := decodeBatch(b)
		next := it.next
		if err == nil {
			last := &records[len(records)-1]
			next = min(next, last.Offset+1)
		} else if size, next, err = s.k.corrupt(sp.place, b, at, it.next, err); err != nil {
			return err
		}
		b = b[size:]
		records = it.pick(records)
		if len(b) == 0 {
			next = it.next
		}
		if len(records) == 0 {
			continue // the next one, or the end of the answer, takes the position over it
		}
		for i := range records {
			r := &records[i]
			r.Topic, r.Partition, r.Deliveries = sp.place.Topic, sp.place.Partition, it.deliveries
		}
		c := &chunk{records: records, place: sp.place, first: at, next: next, from: h, tick: tick, span: sp, retry: sp.retry}
		if at = next; !s.k.add(c) {
			return nil
		}
		select {
		case s.k.feed <- c:
		case <-ctx.Done():
			s.k.mu.Lock()
			s.k.drop(c)
			s.k.mu.Unlock()
			return ctx.Err()
		}
	}
	return nil
}

// add counts a chunk that is on its way. It reports false when nobody wants it any more.
func (k *Consumer) add(c *chunk) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if c.from.dead {
		return false
	}
	c.from.left++
	return true
}

// patience is how often a batch that cannot be read is asked for again before it is left out.
const patience = 3

// corrupt decides about a batch that cannot be read: it is asked for again, since it may have been damaged on the way, and left
// out in the end: then it tells its size, and the offset after it.
func (k *Consumer) corrupt(p *place, b []byte, at, end int64, err error) (size int, next int64, _ error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if p.corruptAt != at {
		p.corruptAt, p.corrupt = at, 0
	}
	if p.corrupt++; p.corrupt < patience {
		return 0, 0, err
	}
	size, next = len(b), end
	if h, headErr := parseHead(b); headErr == nil {
		size, next = h.size, min(end, h.base+int64(h.count))
	}
	k.log.Error("skipping unreadable records", "topic", p.Topic, "partition", p.Partition, "from", at, "to", next, "error", err)
	return size, next, nil
}
