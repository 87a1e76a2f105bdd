package producing

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// inbound collects the results for the batches of one forwarded frame or local client request.
type inbound struct {
	reply func(response []byte)
	here  chan struct{} // closed instead of calling reply, for a local client

	overlapping atomic.Bool // the response asks the sender to overlap its frames (P16)

	mu      sync.Mutex
	results []batchResult // under mu
	left    int           // under mu: unsettled batches
}

// settle records the result of rb. The last result triggers the response.
func (in *inbound) settle(rb *batch) {
	code := codeOf(rb.err)
	if rb.err == nil && rb.duplicate {
		code = codeDuplicate
	}
	in.mu.Lock()
	in.results[rb.index] = batchResult{code, rb.base, rb.version}
	in.left--
	done := in.left == 0
	in.mu.Unlock()
	switch {
	case !done:
	case in.here != nil:
		close(in.here)
	default:
		response := encodeResults(in.results)
		if in.overlapping.Load() {
			response[0] = frameResultsOverlapping
		}
		in.reply(response)
	}
}

// Receive handles a frame from another broker's Forwarder. It neither blocks nor retains the frame.
// reply is called exactly once, possibly before Receive returns, and must not block. A pipeline's
// frames may be queued out of order, which their sequences reveal (P16). For a malformed frame Receive
// returns an error and does not call reply.
func (c *Coalescer) Receive(frame []byte, reply func(response []byte)) error {
	if isIdempotentFrame(frame) {
		return c.receiveIdempotent(frame, reply)
	}
	batches, encodings, err := decodeForward(frame)
	if err != nil {
		return fmt.Errorf("forwarded batches: %w", err)
	}
	c.metrics.received.Add(float64(len(batches)))
	if len(batches) == 0 {
		reply(encodeResults(nil))
		return nil
	}
	held := int64(0)
	for i, rb := range batches {
		size := int64(len(encodings[i]))
		err := c.checkLocal(rb.dest)
		if err == nil {
			err = c.budget.Reserve(size)
		}
		if err != nil { // reject the whole frame, to keep each log in order
			c.budget.Release(held)
			reply(encodeResults(slices.Repeat([]batchResult{{code: codeOf(err)}}, len(batches))))
			return nil
		}
		held += size
	}
	in := &inbound{reply: reply, results: make([]batchResult, len(batches)), left: len(batches)}
	for i, rb := range batches {
		rb.sealed = copyOf(encodings[i])
		rb.from, rb.index = in, i
	}
	c.resolveTopics(batches, func(err error) {
		if err == nil {
			c.putSealed(batches)
		} else {
			c.rejectUnqueued(batches, err)
		}
	})
	return nil
}

// checkLocal returns errNotHere unless this broker can write to the destination now.
func (c *Coalescer) checkLocal(at *destination) error {
	if route, ok := c.cfg.Router.Route(at.start); !ok || !route.Here || route.Sealed {
		return errNotHere
	}
	return nil
}

// submit is putSealed for at least one batch that this broker waits for. The results are in the same
// order, and complete once inbound.here closes.
func (c *Coalescer) submit(batches []*batch) *inbound {
	in := &inbound{here: make(chan struct{}), results: make([]batchResult, len(batches)), left: len(batches)}
	for i, rb := range batches {
		rb.from, rb.index = in, i
	}
	c.putSealed(batches)
	return in
}

// putSealed adds sealed batches to the filling group commits, which take over their reservation.
func (c *Coalescer) putSealed(batches []*batch) {
	for len(batches) > 0 {
		pl, n := c.pipeline(batches[0].dest.start), 1
		for n < len(batches) && c.pipeline(batches[n].dest.start) == pl {
			n++
		}
		if pl.putSealed(batches[:n]) {
			batches = batches[n:]
		}
	}
}

// putSealed adds sealed batches to the filling group commit, or rejects them if the pipeline has
// stopped. It does nothing and returns false if the pipeline is retired.
func (pl *pipeline) putSealed(batches []*batch) bool {
	pl.mu.Lock()
	gc, err := pl.open()
	if err != nil {
		pl.mu.Unlock()
		if errors.Is(err, errRetired) {
			return false
		}
		pl.c.rejectUnqueued(batches, err)
		return true
	}
	gc.begin()
	gc.requests++
	pl.c.inFlight.Add(1)
	size := sealedBytes(batches)
	gc.held += size
	gc.bytes += size
	gc.inbound = append(gc.inbound, batches...)
	wake := pl.ready(gc)
	pl.mu.Unlock()
	if wake {
		pl.signal()
	}
	return true
}

func sealedBytes(batches []*batch) int64 {
	n := int64(0)
	for _, rb := range batches {
		n += int64(len(rb.sealed.Bytes))
	}
	return n
}

// rejectUnqueued settles inbound batches that are in no group commit, and releases their
// reservation.
func (c *Coalescer) rejectUnqueued(batches []*batch, err error) {
	c.budget.Release(sealedBytes(batches))
	for _, rb := range batches {
		rb.settled, rb.err = true, err
		rb.sealed.Release()
		rb.from.settle(rb)
	}
}

// rejectQueuedInbound rejects the inbound batches that wait behind a stalled group commit and
// cannot be written here. Their senders find the next leader themselves.
func (pl *pipeline) rejectQueuedInbound() {
	var back []*batch
	pl.mu.Lock()
	for _, gc := range append(pl.full[:len(pl.full):len(pl.full)], pl.filling) {
		kept := gc.inbound[:0]
		for _, rb := range gc.inbound {
			if pl.c.checkLocal(rb.dest) == nil {
				kept = append(kept, rb)
			} else {
				back = append(back, rb)
				size := int64(len(rb.sealed.Bytes))
				gc.held -= size
				gc.bytes -= size
			}
		}
		clear(gc.inbound[len(kept):])
		gc.inbound = kept
		if gc.empty() { // its timeout restarts with the next request
			pl.c.inFlight.Add(int64(-gc.requests))
			gc.since, gc.requests = time.Time{}, 0
		}
	}
	pl.mu.Unlock()
	pl.c.rejectUnqueued(back, errNotHere)
}
