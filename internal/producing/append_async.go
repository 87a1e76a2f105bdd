package producing

import (
	"context"
	"sync"

	"github.com/skeinmq/skein/internal/core"
)

// asyncRequest is the scratch space of AppendPipelined. Each call overwrites the few fields that it
// uses, which is cheaper than resetting a whole request.
type asyncRequest struct {
	request
	only partitionGroup
}

var asyncRequests = sync.Pool{New: func() any { return new(asyncRequest) }}

// AppendPipelined implements core.Appender. The group commit acknowledges the request.
func (p *Producer) AppendPipelined(ctx context.Context, _ core.Caller, in *core.PipelinedRequest) error {
	req := asyncRequests.Get().(*asyncRequest)
	co, g, w := p.cfg.Coalescer, &req.only, &req.only.w
	defer func() {
		req.release()
		req.converted.Records = nil
		w.records = nil
		g.keyless = false
		asyncRequests.Put(req)
	}()
	req.converted.AppendTarget = in.AppendTarget
	req.converted.Records = in.Records
	req.converted.SameKey = true
	req.in = &req.converted
	reserved := in.BodyBytes + unreservedCost // the workspace covers the rest, and comes after the budget
	if err := co.budget.Wait(ctx, reserved, in.Stream.MemoryWait); err != nil {
		return err
	}
	defer func() { co.budget.Release(reserved) }()
	if err := p.prepare(ctx, &req.request); err != nil {
		return err
	}
	req.setDestination(g, req.records[0].Key)
	if err := co.checkLeader(g); err != nil {
		return err
	}
	w.records, w.bytes, w.now = req.records, bytesOf(req.records), req.now
	w.requests, w.source, w.stream, w.tag = 1, &req.recordList, in.Stream, in.Tag
	w.placedWith = placedWith(&req.topic)
	w.held = min(w.bytes, reserved)
	req.stamp(g, req.now)
	if err := co.putGroup(g, &req.topic); err != nil {
		return err
	}
	reserved -= w.held
	return nil
}

// ackList holds the asynchronous appends of one client in one group commit. The client's goroutine
// adds to it while the commit fills. After that it belongs to the commit loop.
type ackList struct {
	stream *core.AppendStream
	acks   []core.AppendAck
	spans  []span // parallel to acks
}

var ackLists = sync.Pool{New: func() any { return new(ackList) }}

// maxPooledAcks keeps long lists out of the pool.
const maxPooledAcks = 4 << 10

// acksOf returns the list of stream in the filling group commit. pl.mu must be held.
func (pl *pipeline) acksOf(stream *core.AppendStream) *ackList {
	a := pl.acks[stream]
	if a == nil {
		a = ackLists.Get().(*ackList)
		a.stream, pl.acks[stream] = stream, a
		pl.filling.acks = append(pl.filling.acks, a)
	}
	return a
}

func (a *ackList) add(w *write) {
	a.acks = append(a.acks, core.AppendAck{Tag: w.tag, Partition: w.log.Partition})
	a.spans = append(a.spans, w.span)
}

// deliver reports the outcomes of the finished group commit and recycles the list.
func (a *ackList) deliver() {
	for i, s := range a.spans {
		a.acks[i].Offset, a.acks[i].Err = s.offset(), s.err()
	}
	a.stream.OnAcks(a.acks)
	if cap(a.acks) <= maxPooledAcks {
		clear(a.spans)
		*a = ackList{acks: a.acks[:0], spans: a.spans[:0]}
		ackLists.Put(a)
	}
}
