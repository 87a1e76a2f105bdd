package producing

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// Idempotency keys are known where the partition is led. Records with a key for a range that another broker leads go
// there as they are, and that broker tells whether it had them before. Both requests and answers may be lost: the origin
// asks again until its time is over, which the key makes safe.

// keyedWrite is the records of one request with an idempotency key for one log.
type keyedWrite struct {
	place
	draining <-chan struct{}      // see core.Caller
	mark     dedup.Mark           // key, request and time
	records  []recordbatch.Record // those without a timestamp are untimed
}

// keyedResult is what became of them.
type keyedResult struct {
	base      topology.Offset
	version   topology.Version
	time      int64 // of the records without a timestamp, ms
	duplicate bool  // they were stored before
}

// settled is the route of the range of start, once it leads to a leader: while the range is between generations it is
// waited for, up to deadline.
//
// Errors: topology.ErrUnavailable, and topology.ErrNotLeader when no leader is known or none can be reached from here.
func (c *Coalescer) settled(ctx context.Context, start token.Token, deadline time.Time) (topology.Route, error) {
	for held := false; ; held = true {
		changed := c.cfg.Router.Changed()
		route, ok := c.cfg.Router.Route(start)
		if !ok {
			return route, topology.ErrNotLeader
		}
		if !route.Sealed && (route.Here || route.Generation.Leader != c.cfg.Self) {
			return route, nil
		}
		if !held {
			c.metrics.held.Inc()
		}
		left := time.Until(deadline)
		if left <= 0 || ctx.Err() != nil {
			return route, errBetween(&place{start: start})
		}
		wait.For(changed, min(maxPause, left))
	}
}

// sendAll has the leaders write those groups of req that belong elsewhere.
func (p *Producer) sendAll(ctx context.Context, req *request) {
	if slices.ContainsFunc(req.groups, func(g group) bool { return g.elsewhere }) {
		p.sendElsewhere(ctx, req)
	}
}

func (p *Producer) sendElsewhere(ctx context.Context, req *request) {
	var all sync.WaitGroup
	for i := range req.groups {
		if g := &req.groups[i]; g.elsewhere {
			all.Go(func() { p.sendGroup(ctx, req, g) })
		}
	}
	all.Wait()
	for i := range req.groups {
		req.duplicate = req.duplicate || req.groups[i].duplicate
	}
}

// sendGroup has the leader write g, and sets what became of it.
func (p *Producer) sendGroup(ctx context.Context, req *request, g *group) {
	kw := &keyedWrite{place: g.w.place, records: g.w.records, draining: req.draining}
	kw.mark.Key, kw.mark.Request, kw.mark.Time = req.mark.Key, req.mark.Request, req.mark.Time
	res, err := p.send(ctx, kw, req.deadline)
	if err != nil {
		g.failed = err
		return
	}
	req.stamp(g, res.time)
	g.repeated, g.duplicate = true, res.duplicate
	g.earlier = dedup.Entry{Base: res.base, Version: res.version, Time: res.time}
}

// send has the leader of the range write kw, whoever that is in the end: until deadline, but it tries once in any case.
func (p *Producer) send(ctx context.Context, kw *keyedWrite, deadline time.Time) (keyedResult, error) {
	co := p.cfg.Coalescer
	var frame []byte
	doubt := false
	for delay := firstPause; ; delay = min(2*delay, maxPause) {
		changed := co.cfg.Router.Changed()
		route, err := co.settled(ctx, kw.start, deadline)
		var res keyedResult
		again := err == nil
		switch {
		case err != nil:
		case route.Here:
			if res, err = p.write(ctx, kw); err == nil {
				return res, nil
			}
			again = codeOf(err).retry()
		default:
			if frame == nil {
				frame = encodeKeyed(kw)
			}
			var code resultCode
			if res, code, err = co.askLeader(route.Generation.Leader, frame, later(deadline, time.Now().Add(grace))); err == nil {
				return res, nil
			}
			again = code.retry() || code == codeUnknown
			doubt = doubt || code == codeUnknown
		}
		left := time.Until(deadline)
		if !again || left <= 0 || ctx.Err() != nil {
			if doubt && !isUnknown(err) && !errors.Is(err, core.ErrKeyReused) {
				err = fmt.Errorf("%w: a write attempt got no response, and the retry failed: %w", topology.ErrOutcomeUnknown, err)
			}
			return res, err
		}
		co.metrics.retried.Inc()
		wait.For(changed, min(delay, left))
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// askLeader sends one frame with a keyed write to a leader. A code other than codeWritten comes with an error.
func (c *Coalescer) askLeader(to topology.Ordinal, frame []byte, deadline time.Time) (keyedResult, resultCode, error) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	answer, err := c.cfg.Forwarder.Forward(ctx, to, [][]byte{frame}, func() {})
	var res keyedResult
	var code resultCode
	if err == nil {
		res, code, err = decodeKeyedAnswer(answer)
	}
	if err != nil {
		code = codeUnknown
		if errors.Is(err, ErrNotSent) {
			code = codeStopping
		}
		return res, code, fmt.Errorf("%w: the range leader, broker %d, is not responding: %w", topology.ErrUnavailable, to, err)
	}
	errs := answerErrors{to: to}
	return res, code, errs.of(code)
}

// write writes kw here, unless it was written before.
//
// Errors: those of claim and put, and errNotHere.
func (p *Producer) write(ctx context.Context, kw *keyedWrite) (keyedResult, error) {
	co := p.cfg.Coalescer
	route, ok := co.cfg.Router.Route(kw.start)
	if !ok || !route.Here || route.Sealed {
		return keyedResult{}, errNotHere
	}
	mark := &dedup.Mark{Key: kw.mark.Key, Request: kw.mark.Request, Time: kw.mark.Time}
	await := func(done <-chan struct{}) error { return p.waitDone(ctx, kw.draining, done) }
	entry, pending, err := p.idem.Claim(ctx, kw.log, route.Generation.Version, mark, len(kw.records), await)
	if err != nil {
		return keyedResult{}, err
	}
	if entry != nil {
		return keyedResult{base: entry.Base, version: entry.Version, time: entry.Time, duplicate: true}, nil
	}
	at := kw.place
	at.pinned = route.Generation.Version
	w := &write{place: at, records: kw.records, bytes: bytesOf(kw.records), now: co.now(), requests: 1, idem: mark, claim: pending}
	stamped := make([]recordbatch.Record, len(kw.records))
	for i, rec := range kw.records {
		if rec.Timestamp == core.NoTimestamp {
			rec.Timestamp = mark.Time
		}
		stamped[i] = rec
	}
	w.records = stamped
	if err := co.put(w); err != nil {
		pending.Abandon()
		return keyedResult{}, err
	}
	if err := await(w.span.done()); err != nil {
		return keyedResult{}, err
	}
	if err := w.span.err(); err != nil {
		return keyedResult{}, err
	}
	return keyedResult{base: w.span.offset(), version: w.span.version(), time: mark.Time}, nil
}

// serveKeyed carries out a keyed write of another broker. It answers when all is known.
func (p *Producer) serveKeyed(ctx context.Context, frame []byte) []byte {
	list := &recordList{workspace: &p.cfg.Coalescer.workspace, copied: true}
	defer list.release()
	kw, err := decodeKeyed(ctx, frame, list)
	var res keyedResult
	if err == nil {
		err = p.cfg.Coalescer.known(ctx, &kw.place)
	}
	if err == nil {
		res, err = p.write(ctx, kw)
	}
	if err != nil && codeOf(err) == codeFailed {
		p.cfg.Logger.Error().Err(err).Str("component", "producing").Msg("forwarded request failed")
	}
	return encodeKeyedAnswer(res, codeOf(err))
}

// known finds out about a topic that is not known here.
func (c *Coalescer) known(ctx context.Context, at *place) error {
	if c.cfg.Known(at.log.Topic) {
		return nil
	}
	return c.ask(ctx, []*place{at})
}

// receiveKeyed is Receive for a frame with a keyed write.
func (c *Coalescer) receiveKeyed(frame []byte, reply func([]byte)) error {
	refuse := func(err error) error {
		reply(encodeKeyedAnswer(keyedResult{}, codeOf(err)))
		return nil
	}
	p := c.door.Load()
	if p == nil {
		return refuse(topology.ErrShuttingDown)
	}
	size := int64(len(frame))
	if err := c.budget.Reserve(size); err != nil {
		return refuse(err)
	}
	own := append([]byte(nil), frame...)
	started := c.tasks.start(func(ctx context.Context) {
		defer c.budget.Release(size)
		reply(p.serveKeyed(ctx, own))
	})
	if !started {
		c.budget.Release(size)
		return refuse(topology.ErrBusy)
	}
	return nil
}

// encodeKeyed is a frame with a keyed write:
//
//	3:1 | topic id:16 | partitions:2 | length of name:1 | name | partition:2 | key:16 | request:16 | time:8 | records:4 |
//	batches, not compressed, one after the other
func encodeKeyed(kw *keyedWrite) []byte {
	b := append(make([]byte, 0, 1<<10+bytesOf(kw.records)), frameKeyed)
	b = append(b, kw.log.Topic[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(kw.partitions))
	b = append(b, byte(len(kw.name)))
	b = append(b, kw.name...)
	b = binary.BigEndian.AppendUint16(b, uint16(kw.log.Partition))
	b = append(b, kw.mark.Key[:]...)
	b = append(b, kw.mark.Request[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(kw.mark.Time))
	b = binary.BigEndian.AppendUint32(b, uint32(len(kw.records)))
	builder := newBuilder()
	defer freeBuilder(builder)
	builder.SetCompression(false)
	defer builder.SetCompression(true)
	builder.Reset(kw.mark.Time)
	for i := range kw.records {
		if !fits(builder, &kw.records[i], keepBytes) {
			b = builder.Seal(b)
			builder.Reset(kw.mark.Time)
		}
		builder.Append(&kw.records[i])
	}
	return builder.Seal(b)
}

// decodeKeyed reads a frame with a keyed write into list. The result aliases the frame.
//
// Errors: errFrame and those of recordList.fill.
func decodeKeyed(ctx context.Context, frame []byte, list *recordList) (*keyedWrite, error) {
	r := &frameReader{b: frame}
	if kind := r.u8(); kind != frameKeyed {
		return nil, fmt.Errorf("%w: kind %d", errFrame, kind)
	}
	topic, err := r.topic()
	if err != nil {
		return nil, err
	}
	at, err := topic.at(int(r.u16()))
	if err != nil {
		return nil, err
	}
	kw := &keyedWrite{place: *at}
	copy(kw.mark.Key[:], r.bytes(len(kw.mark.Key)))
	copy(kw.mark.Request[:], r.bytes(len(kw.mark.Request)))
	kw.mark.Time = int64(r.u64())
	n := r.count(1)
	if r.failed || n == 0 {
		return nil, fmt.Errorf("%w: no records", errFrame)
	}
	if err := list.fill(ctx, 0, func() error { return list.addPlainBatches(r.b) }); err != nil {
		return nil, err
	}
	kw.records = list.records
	if len(kw.records) != n {
		return nil, fmt.Errorf("%w: %d records, expected %d", errFrame, len(kw.records), n)
	}
	return kw, nil
}

// addPlainBatches adds the records of consecutive uncompressed batches. They alias b.
func (l *recordList) addPlainBatches(b []byte) error {
	var d recordbatch.Decoder
	for len(b) > 0 {
		h, err := recordbatch.Check(b)
		if err != nil || h.Compressed() {
			return fmt.Errorf("%w: expected an uncompressed batch after %d records", errFrame, l.count)
		}
		records, err := d.Decode(b)
		if err != nil {
			return fmt.Errorf("%w: %w", errFrame, err)
		}
		for _, r := range records {
			r.Headers = slices.Clone(r.Headers) // the decoder reuses them
			if err := l.Add(r); err != nil {
				return err
			}
		}
		b = b[h.Size():]
	}
	return nil
}

// encodeKeyedAnswer is the answer to a keyed write:
//
//	4:1 | code:1 | base offset:8 | version:4 | time:8
func encodeKeyedAnswer(r keyedResult, code resultCode) []byte {
	if code == codeWritten && r.duplicate {
		code = codeDuplicate
	}
	b := append(make([]byte, 0, 22), frameKeyedAnswer, byte(code))
	b = binary.BigEndian.AppendUint64(b, uint64(r.base))
	b = binary.BigEndian.AppendUint32(b, uint32(r.version))
	return binary.BigEndian.AppendUint64(b, uint64(r.time))
}

// decodeKeyedAnswer reads the answer to a keyed write. Errors: errFrame.
func decodeKeyedAnswer(answer []byte) (res keyedResult, code resultCode, err error) {
	r := &frameReader{b: answer}
	kind := r.u8()
	code = resultCode(r.u8())
	res = keyedResult{base: topology.Offset(r.u64()), version: topology.Version(r.u32()), time: int64(r.u64()), duplicate: code == codeDuplicate}
	if kind != frameKeyedAnswer || r.failed || len(r.b) > 0 || res.base < 0 {
		return keyedResult{}, codeUnknown, fmt.Errorf("%w: invalid response to an idempotent write", errFrame)
	}
	return res, code, nil
}
