package producing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// Only the leader of a partition knows its idempotency keys. Other brokers forward the records with
// the key, and the leader detects duplicates. Requests and responses may be lost, so the sender
// retries until its deadline, which the key makes safe.

// idempotentWrite holds the records for one log of a request with an idempotency key.
type idempotentWrite struct {
	destination
	draining <-chan struct{} // see core.Caller
	sender   core.Sender     // may be nil
	mark     dedup.Mark
	records  []recordbatch.Record // may have core.NoTimestamp
	// isForwarded means that the records came from a frame. They get one attempt, which may modify them.
	isForwarded bool

	known int // see knownPartitions
	probe int // if nonzero, only look up a request of so many records; records is empty

	frame []byte // see encode
}

func (r *request) idempotentWrite(g *partitionGroup) *idempotentWrite {
	return &idempotentWrite{
		destination: g.w.destination, draining: r.draining, sender: r.in.Sender,
		mark: r.mark.Clone(), records: g.w.records, known: knownPartitions(&r.topic),
	}
}

// idempotentResult is the result of an idempotentWrite.
type idempotentResult struct {
	base      topology.Offset
	version   topology.Version
	time      int64 // timestamp given to records without one, in ms
	duplicate bool
}

// forwardGroups writes the groups of req that other brokers lead.
func (p *Producer) forwardGroups(ctx context.Context, req *request) {
	if slices.ContainsFunc(req.groups, func(g partitionGroup) bool { return g.remote }) {
		p.forwardConcurrently(ctx, req)
	}
}

func (p *Producer) forwardConcurrently(ctx context.Context, req *request) {
	var all sync.WaitGroup
	for i := range req.groups {
		if g := &req.groups[i]; g.remote {
			all.Go(func() { p.sendGroup(ctx, req, g) })
		}
	}
	all.Wait()
	for i := range req.groups {
		req.duplicate = req.duplicate || req.groups[i].duplicate
	}
}

// sendGroup writes g through its leader and records the outcome.
func (p *Producer) sendGroup(ctx context.Context, req *request, g *partitionGroup) {
	res, err := p.writeAtLeader(ctx, req.idempotentWrite(g), req.deadline)
	if err != nil {
		g.failed = err
		return
	}
	req.setStored(g, res)
}

// setStored records where the leader has stored g.
func (r *request) setStored(g *partitionGroup, res idempotentResult) {
	r.stamp(g, res.time)
	g.stored, g.duplicate = true, res.duplicate
	g.earlier = dedup.Entry{Base: res.base, Version: res.version, Time: res.time}
}

// writeAtLeader writes iw through the current leader. It makes at least one attempt and retries
// until the deadline.
func (p *Producer) writeAtLeader(ctx context.Context, iw *idempotentWrite, deadline writeDeadline) (idempotentResult, error) {
	co := p.cfg.Coalescer
	inDoubt := false
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		changed := co.cfg.Router.Changed()
		route, err := co.awaitLeader(ctx, iw.start, deadline.at)
		var res idempotentResult
		again := err == nil
		switch {
		case err != nil:
		case route.Here:
			if res, err = p.writeLocal(ctx, iw); err == nil {
				return res, nil
			}
			again = codeOf(err).retry()
		default:
			var code resultCode
			if res, code, err = co.forwardIdempotent(ctx, route.Generation.Leader, iw, &deadline); err == nil {
				return res, nil
			}
			if code == codeMismatch && iw.expected != nil {
				err = &topology.OffsetMismatch{Expected: *iw.expected, End: res.base}
			}
			again = code.retry() || code == codeUnknown
			inDoubt = inDoubt || code == codeUnknown && iw.probe == 0
		}
		left := time.Until(deadline.at)
		if !again || left <= 0 || ctx.Err() != nil {
			if inDoubt && !isUnknown(err) && !errors.Is(err, core.ErrKeyReused) {
				err = errRetryFailed(err)
			}
			return res, err
		}
		co.metrics.retried.Inc()
		wait.For(changed, min(delay, left))
	}
}

// forwardIdempotent sends iw to a leader in its turn. Every failure code comes with an error.
func (c *Coalescer) forwardIdempotent(ctx context.Context, to topology.Ordinal, iw *idempotentWrite, deadline *writeDeadline) (res idempotentResult, code resultCode, err error) {
	send := func(until time.Time) resultCode {
		res, code, err = c.sendIdempotent(to, iw.encode(), until)
		return iw.queueCode(code)
	}
	frame := queuedFrame{start: iw.start, to: to, bytes: bytesOf(iw.records), sender: iw.sender, send: send}
	if err := c.forwardInTurn(ctx, frame, deadline); err != nil {
		return res, codeUnavailable, err
	}
	return res, code, err
}

// encode returns the frame of iw. It builds it once, and not while iw is queued.
func (iw *idempotentWrite) encode() []byte {
	if iw.frame == nil {
		iw.frame = encodeIdempotent(iw)
	}
	return iw.frame
}

// queueCode returns the result of iw as a queuedFrame reports it. For a shared key, codeBusy may mean
// that its writer has too many. That can last for minutes, and must not hold up the queue.
func (iw *idempotentWrite) queueCode(code resultCode) resultCode {
	if code == codeBusy && iw.mark.Shared {
		return codeUnavailable
	}
	return code
}

// sendIdempotent makes one attempt for forwardIdempotent.
func (c *Coalescer) sendIdempotent(to topology.Ordinal, frame []byte, deadline time.Time) (idempotentResult, resultCode, error) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	response, err := c.cfg.Forwarder.Forward(ctx, to, [][]byte{frame}, func() {})
	var res idempotentResult
	var code resultCode
	if err == nil {
		res, code, err = decodeIdempotentResult(response)
	}
	if err != nil {
		code = codeUnknown
		if errors.Is(err, ErrNotSent) {
			code = codeStopping
		}
		return res, code, fmt.Errorf("%w: the range leader, broker %d, is not responding: %w", topology.ErrUnavailable, to, err)
	}
	return res, code, code.err(to)
}

// writeLocal writes iw unless it is a duplicate. It returns errNotHere and the errors of claimKey
// and put.
func (p *Producer) writeLocal(ctx context.Context, iw *idempotentWrite) (idempotentResult, error) {
	co := p.cfg.Coalescer
	route, ok := co.cfg.Router.Route(iw.start)
	if !ok || !route.Here || route.Sealed {
		return idempotentResult{}, errNotHere
	}
	if iw.probe > 0 && !p.learnGrowth(ctx, &topology.Topic{Name: iw.name, ID: iw.log.Topic}, iw.known) {
		return idempotentResult{}, errLearning
	}
	mark, at := new(iw.mark.Clone()), iw.destination
	at.pinned = route.Generation.Version
	await := func(done <-chan struct{}) error { return p.waitDone(ctx, iw.draining, done) }
	entry, pending, err := p.claimKey(ctx, &at, iw.known, mark, len(iw.records)+iw.probe, await)
	if err != nil {
		return idempotentResult{}, err
	}
	if entry != nil {
		return duplicateOf(entry), nil
	}
	if iw.probe > 0 {
		pending.Abandon()
		return idempotentResult{}, nil
	}
	pending, err = p.admitClaim(pending, mark)
	if err != nil {
		return idempotentResult{}, err
	}
	w := co.claimedWrite(at, iw, mark, pending)
	if err := co.put(w); err != nil {
		pending.Abandon()
		return idempotentResult{}, err
	}
	if err := p.waitDone(ctx, iw.draining, w.span.done()); err != nil {
		return idempotentResult{}, err
	}
	if err := w.span.err(); err != nil {
		return idempotentResult{}, p.confirmMismatch(ctx, &at, err)
	}
	return idempotentResult{base: w.span.offset(), version: w.span.version(), time: mark.Time}, nil
}

func duplicateOf(entry *dedup.Entry) idempotentResult {
	return idempotentResult{base: entry.Base, version: entry.Version, time: entry.Time, duplicate: true}
}

// claimedWrite returns the write for the records of iw, whose key is claimed.
func (c *Coalescer) claimedWrite(at destination, iw *idempotentWrite, mark *dedup.Mark, claim *dedup.Claim) *write {
	stamped := iw.records
	if !iw.isForwarded {
		stamped = slices.Clone(stamped)
	}
	for i := range stamped {
		if stamped[i].Timestamp == core.NoTimestamp {
			stamped[i].Timestamp = mark.Time
		}
	}
	return &write{
		destination: at, records: stamped, bytes: bytesOf(stamped), now: c.now(), requests: 1, mark: mark, claim: claim,
		placedWith: cmp.Or(iw.known, placedInitially), isForwarded: iw.isForwarded,
	}
}

// serveIdempotent executes a forwarded idempotentWrite and returns the response.
func (p *Producer) serveIdempotent(ctx context.Context, frame []byte, lease *leaderLease) []byte {
	iw, err := decodeIdempotent(frame, lease.grow)
	var res idempotentResult
	if err == nil {
		err = p.cfg.Coalescer.requireTopic(ctx, &iw.destination)
	}
	if err == nil {
		res, err = p.writeLocal(ctx, iw)
	}
	return p.respondIdempotent(res, err)
}

// respondIdempotent encodes the outcome of a forwarded write, and logs an error that has no code.
func (p *Producer) respondIdempotent(res idempotentResult, err error) []byte {
	if mismatch, ok := errors.AsType[*topology.OffsetMismatch](err); ok {
		return encodeIdempotentResult(idempotentResult{base: mismatch.End}, codeMismatch)
	}
	if err != nil && codeOf(err) == codeFailed {
		p.cfg.Logger.Error().Err(err).Str("component", "producing").Msg("forwarded request failed")
	}
	return encodeIdempotentResult(res, codeOf(err))
}

// taskBytes is about the memory of the goroutine that serves a frame.
const taskBytes = 8 << 10

// receiveIdempotent is Receive for an idempotentWrite.
func (c *Coalescer) receiveIdempotent(frame []byte, reply func([]byte)) error {
	reject := func(err error) error {
		reply(encodeIdempotentResult(idempotentResult{}, codeOf(err)))
		return nil
	}
	p := c.producer.Load()
	if p == nil {
		return reject(topology.ErrShuttingDown)
	}
	size := int64(len(frame))
	batchBytes := size + size/4 // the records are encoded again, and batch buffers grow by a quarter
	lease, err := c.leaderRecords.reserve(taskBytes + size + batchBytes)
	if err != nil {
		return reject(err)
	}
	own := append([]byte(nil), frame...)
	serve := p.serveIdempotent
	if own[0] == frameJoint {
		serve = p.serveJoint
	}
	started := c.tasks.startCharged(func(ctx context.Context) {
		response := serve(ctx, own, lease)
		lease.release() // before the response lets the sender's next frame in
		reply(response)
	})
	if !started {
		lease.release()
		return reject(topology.ErrShuttingDown)
	}
	return nil
}
