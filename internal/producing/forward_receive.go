package producing

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// inbound collects the results for the batches of one forwarded frame or local client request.
type inbound struct {
	reply func(response []byte)
	here  chan struct{} // closed instead of calling reply, for a local client

	// At most one of these accounts for the memory of the batches.
	isInBudget bool         // their bytes are reserved in the budget, and move to their group commits
	lease      *leaderLease // released with the last result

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
	if !done {
		return
	}
	if in.lease != nil {
		in.lease.release()
	}
	if in.here != nil {
		close(in.here)
		return
	}
	response := encodeResults(in.results)
	if in.overlapping.Load() {
		response[0] = frameResultsOverlapping
	}
	in.reply(response)
}

// Receive handles a frame from another broker's Forwarder. It neither blocks nor retains the frame.
// reply is called exactly once, possibly before Receive returns, and must not block. A pipeline's
// frames may be queued out of order, which their sequences reveal (P16). For a malformed frame Receive
// returns an error and does not call reply.
func (c *Coalescer) Receive(frame []byte, reply func(response []byte)) error {
	if isAttemptFrame(frame) {
		c.receiveAttempt(frame, reply)
		return nil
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
	lease, err := c.admitFrame(batches, len(frame))
	if err != nil { // reject the whole frame, to keep each log in order
		reply(encodeResults(slices.Repeat([]batchResult{{code: codeOf(err)}}, len(batches))))
		return nil
	}
	in := &inbound{reply: reply, lease: lease, results: make([]batchResult, len(batches)), left: len(batches)}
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

// admitFrame reserves the memory for a frame, if this broker can write all of its batches now.
func (c *Coalescer) admitFrame(batches []*batch, frameBytes int) (*leaderLease, error) {
	for _, rb := range batches {
		if err := c.checkLocal(rb.dest); err != nil {
			return nil, err
		}
	}
	return c.leaderBatches.reserve(int64(frameBytes))
}

// checkLocal returns errNotHere unless this broker can write to the destination now.
func (c *Coalescer) checkLocal(at *destination) error {
	_, err := c.ledGeneration(at)
	return err
}

// ledGeneration returns the generation in which this broker can write to the destination, or errNotHere.
func (c *Coalescer) ledGeneration(at *destination) (topology.Version, error) {
	route, ok := c.cfg.Router.Route(at.start)
	if !ok || !route.Here || route.Sealed {
		return 0, errNotHere
	}
	return route.Generation.Version, nil
}

// submit is putSealed for at least one batch that this broker waits for. in names the account of
// their memory, if they have one. Its results are in the same order, and complete once in.here closes.
func (c *Coalescer) submit(batches []*batch, in *inbound) *inbound {
	in.here = make(chan struct{})
	in.results = make([]batchResult, len(batches))
	in.left = len(batches)
	for i, rb := range batches {
		rb.from, rb.index = in, i
	}
	c.putSealed(batches)
	return in
}

// putSealed adds sealed batches to queued group commits, which take over their part of the budget.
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

// putSealed adds sealed batches to a queued group commit, or rejects them if the pipeline has
// stopped. It does nothing and returns false if the pipeline is retired.
func (pl *pipeline) putSealed(batches []*batch) bool {
	isForwarded := batches[0].from.lease != nil
	pl.mu.Lock()
	gc, err := pl.openFor(isForwarded)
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
	for _, rb := range batches {
		size := int64(len(rb.sealed.Bytes))
		gc.held += rb.budgetBytes()
		gc.bytes += size
		if isForwarded {
			gc.forwardedBytes += size
		}
	}
	gc.inbound = append(gc.inbound, batches...)
	wake := pl.ready(gc)
	pl.mu.Unlock()
	if wake {
		pl.signal()
	}
	return true
}

// budgetBytes returns how much of the budget an inbound batch holds.
func (rb *batch) budgetBytes() int64 {
	if !rb.from.isInBudget {
		return 0
	}
	return int64(len(rb.sealed.Bytes))
}

// rejectUnqueued settles inbound batches that are in no group commit, and releases their
// reservation.
func (c *Coalescer) rejectUnqueued(batches []*batch, err error) {
	for _, rb := range batches {
		c.budget.Release(rb.budgetBytes())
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
				gc.held -= rb.budgetBytes()
				gc.bytes -= int64(len(rb.sealed.Bytes))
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
