package producing

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/memory"
	"github.com/skeinmq/skein/internal/topology"
)

// inbound is one frame of another broker, until its last chunk is settled.
type inbound struct {
	reply func(answer []byte)
	here  chan struct{} // closed instead of a reply, when the chunks came through a door of this broker

	mu      sync.Mutex
	results []chunkResult // under mu
	left    int           // under mu: chunks that are not settled
}

// settle takes the result of ch. The frame is answered when its last chunk is settled.
func (in *inbound) settle(ch *chunk) {
	code := codeOf(ch.err)
	if ch.err == nil && ch.repeated {
		code = codeDuplicate
	}
	in.set(ch.index, chunkResult{code, ch.base, ch.version})
}

func (in *inbound) set(i int, r chunkResult) {
	in.mu.Lock()
	in.results[i] = r
	in.left--
	done := in.left == 0
	in.mu.Unlock()
	switch {
	case !done:
	case in.here != nil:
		close(in.here)
	default:
		in.reply(encodeAnswer(in.results))
	}
}

// Receive takes a frame that Forwarder.Forward of another broker sent. It does not wait and does not keep the frame.
// reply is called exactly once, with the answer, perhaps before Receive returns; it must not block. Calls for frames of
// one lane do not overlap, as a lane sends one at a time. Errors: the frame is malformed; then reply is not called.
func (c *Coalescer) Receive(frame []byte, reply func(answer []byte)) error {
	if len(frame) > 0 && frame[0] == frameKeyed {
		return c.receiveKeyed(frame, reply)
	}
	received, version, err := decodeForward(frame)
	if err != nil {
		return fmt.Errorf("forwarded batches: %w", err)
	}
	c.metrics.received.Add(float64(len(received)))
	in := &inbound{reply: reply, results: make([]chunkResult, len(received)), left: len(received)}
	if len(received) == 0 {
		reply(encodeAnswer(nil))
		return nil
	}
	chunks := make([]*chunk, 0, len(received))
	held := int64(0)
	for i := range received {
		r := &received[i]
		size := int64(len(r.batch))
		err := c.takes(r.place)
		if err == nil {
			err = c.budget.Reserve(size)
		}
		if err != nil { // what follows in the same log would come out of order, so nothing is taken
			c.budget.Release(held)
			for _, ch := range chunks {
				ch.sealed.Release()
			}
			for j := range received {
				in.set(j, chunkResult{code: codeOf(err)})
			}
			return nil
		}
		held += size
		ch := &chunk{place: r.place, sealed: memory.NewBuffer(), records: int(r.head.Records), signed: r.head.ProducerID > 0, doubt: r.again, from: in, index: i, asked: version}
		ch.sealed.Bytes = append(ch.sealed.Bytes[:0], r.batch...)
		ch.bytes = int64(r.bytes)
		chunks = append(chunks, ch)
	}
	c.learn(chunks, func(err error) {
		if err == nil {
			c.enter(chunks)
			return
		}
		c.budget.Release(held)
		for _, ch := range chunks {
			ch.settled, ch.err = true, err
			ch.sealed.Release()
			in.settle(ch)
		}
	})
	return nil
}

// takes tells whether chunks for that place can be written here now.
func (c *Coalescer) takes(at *place) error {
	if route, ok := c.cfg.Router.Route(at.start); !ok || !route.Here || route.Sealed {
		return errNotHere
	}
	return nil
}

// learn finds out about the topics of chunks that are not known here, and calls then: at once when all are known, else
// when other brokers were asked (T2, T3).
func (c *Coalescer) learn(chunks []*chunk, then func(error)) {
	var unknown []*place
	for _, ch := range chunks {
		at := ch.place
		if c.cfg.Known(at.log.Topic) || len(unknown) > 0 && unknown[len(unknown)-1].log.Topic == at.log.Topic {
			continue
		}
		unknown = append(unknown, at)
	}
	switch {
	case len(unknown) == 0:
		then(nil)
	case !c.tasks.start(func(ctx context.Context) { then(c.ask(ctx, unknown)) }):
		then(topology.ErrBusy)
	}
}

// ask asks other brokers for topics.
func (c *Coalescer) ask(ctx context.Context, topics []*place) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.ProduceTimeout)
	defer cancel()
	asked := map[uuid.UUID]bool{}
	for _, at := range topics {
		if asked[at.log.Topic] {
			continue
		}
		asked[at.log.Topic] = true
		if err := c.cfg.Learn(ctx, at.log.Topic, at.name); err != nil {
			if errors.Is(err, topology.ErrUnknownTopic) {
				return topology.ErrUnknownTopic
			}
			return errLearning
		}
	}
	return nil
}

// enter puts chunks of a frame into the rounds that fill. What they hold of the budget goes over to these.
func (c *Coalescer) enter(chunks []*chunk) {
	for len(chunks) > 0 {
		l, n := c.lane(chunks[0].place.start), 1
		for n < len(chunks) && c.lane(chunks[n].place.start) == l {
			n++
		}
		if l.enter(chunks[:n]) {
			chunks = chunks[n:]
		}
	}
}

// enter puts chunks of a frame into the round that fills, or sends them back when none does any more. It returns false, and has
// done nothing, when other lanes have taken over.
func (l *lane) enter(chunks []*chunk) bool {
	l.mu.Lock()
	r, err := l.open()
	if err != nil {
		l.mu.Unlock()
		if errors.Is(err, errRetired) {
			return false
		}
		l.sendBack(chunks, err)
		return true
	}
	r.begin()
	r.requests++
	l.c.inFlight.Add(1)
	size := sealedBytes(chunks)
	r.held += size
	r.bytes += size
	r.inbound = append(r.inbound, chunks...)
	wake := l.ready(r)
	l.mu.Unlock()
	if wake {
		l.signal()
	}
	return true
}

func sealedBytes(chunks []*chunk) int64 {
	n := int64(0)
	for _, ch := range chunks {
		n += int64(len(ch.sealed.Bytes))
	}
	return n
}

// sendBack settles chunks of other brokers that no round has, and gives back what they hold of the budget.
func (l *lane) sendBack(chunks []*chunk, err error) {
	l.c.budget.Release(sealedBytes(chunks))
	for _, ch := range chunks {
		ch.settled, ch.err = true, err
		ch.sealed.Release()
		ch.from.settle(ch)
	}
}

// refuseInbound sends back what other brokers forwarded to rounds that wait behind one that cannot be written: their
// origins find the next leader themselves.
func (l *lane) refuseInbound() {
	var back []*chunk
	l.mu.Lock()
	for _, r := range append(l.full[:len(l.full):len(l.full)], l.filling) {
		kept := r.inbound[:0]
		for _, ch := range r.inbound {
			if l.c.takes(ch.place) == nil {
				kept = append(kept, ch)
			} else {
				back = append(back, ch)
				size := int64(len(ch.sealed.Bytes))
				r.held -= size
				r.bytes -= size
			}
		}
		clear(r.inbound[len(kept):])
		r.inbound = kept
		if r.empty() { // it begins anew with the next request
			l.c.inFlight.Add(int64(-r.requests))
			r.since, r.requests = time.Time{}, 0
		}
	}
	l.mu.Unlock()
	l.sendBack(back, errNotHere)
}
