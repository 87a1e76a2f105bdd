package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// ledLogs extends the store with the offsets that a new leader may still be missing (P2).
type ledLogs struct {
	*data.Store
	n *node
}

// Begin returns the first offset of log in the generation that this broker leads.
func (l ledLogs) Begin(log topology.LogID) (topology.Offset, bool) {
	layout := l.n.catalogue.Layout(log.Topic)
	if layout == 0 {
		return 0, false
	}
	return l.n.replica.Begin(log, layout)
}

// Lost returns the end of the permanently lost offset range that starts at the given offset.
func (l ledLogs) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return l.n.replica.Lost(log, at)
}

// decidedEnd returns the decided bounds of a log that this broker replicates, without a tail that
// is lost for good (P4).
func (n *node) decidedEnd(log topology.LogID, layout topology.Layout) (topology.LogEnd, bool) {
	e, ok := n.replica.DecidedEnd(log, layout)
	if held := n.store.Info(log).HighWatermark; held < e.End {
		if to, lost := n.replica.Lost(log, held); lost && to >= e.End {
			e.End = held
		}
	}
	return e, ok
}

// consumedLogs is the consumers' view of the logs. A new leader may lack the tail that its
// predecessor wrote (P2). Until the next append, the store takes its local end for the end of the
// log. consumedLogs reports that tail as missing, so that readers fetch it from a replica.
type consumedLogs struct{ ledLogs }

// Info implements consuming.Logs.
func (l consumedLogs) Info(log topology.LogID) data.LogInfo {
	info := l.Store.Info(log)
	if layout := l.n.catalogue.Layout(log.Topic); layout != 0 {
		decided, _ := l.n.replica.Inherited(log, layout) // zero on a follower
		info.Start = max(info.Start, decided.Start)
		info.End, info.HighWatermark = max(info.End, decided.End), max(info.HighWatermark, decided.End)
	}
	return info
}

// Read implements consuming.Logs.
func (l consumedLogs) Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	if err := l.n.checkCopy(log); err != nil {
		return data.ReadResult{Next: from}, buf, err
	}
	r, buf, err := l.Store.Read(log, from, maxBytes, buf)
	var out *data.OutOfRange
	if atEnd := err == nil && r.Next == from && len(r.Batches) == 0; !atEnd && (!errors.As(err, &out) || from < out.End) {
		return r, buf, err
	}
	begin, leads := l.Begin(log)
	switch {
	case !leads:
	case from < begin && from < l.Store.HighWatermark(log): // the generation opened after the first read
		return l.Store.Read(log, from, maxBytes, buf)
	default:
		r, err = readInheritedTail(from, begin, err)
	}
	return r, buf, err
}

// readInheritedTail is the result of a read at or past the local end of a log whose decided end is
// begin. localErr is nil at the local end, and otherwise the store's *data.OutOfRange.
func readInheritedTail(from, begin topology.Offset, localErr error) (data.ReadResult, error) {
	switch {
	case from < begin:
		return data.ReadResult{Next: begin, Missing: []data.OffsetRange{{From: from, To: begin}}}, nil
	case from == begin: // a consumer that has caught up
		return data.ReadResult{Next: from}, nil
	}
	if out, ok := errors.AsType[*data.OutOfRange](localErr); ok {
		out.End = max(out.End, begin)
	}
	return data.ReadResult{Next: from}, localErr
}

// Locate implements consuming.Logs.
func (l consumedLogs) Locate(log topology.LogID, from, to topology.Offset, maxBytes int, pins *data.Pins) (data.Batch, bool) {
	if t, _ := l.n.catalogue.ByID(log.Topic); t.Import.State != "" || l.n.checkCopy(log) != nil { // imports may be sparse
		return data.Batch{}, false
	}
	return l.Store.Locate(log, from, to, maxBytes, pins)
}

// ReadHeaders implements consuming.Logs.
func (l consumedLogs) ReadHeaders(log topology.LogID, r data.HeaderRead) []data.Batch {
	if l.n.checkCopy(log) != nil {
		return nil
	}
	return l.Store.ReadHeaders(log, r)
}

// OffsetForTime implements consuming.Logs. If a gap precedes the match, it returns the start of the
// gap, whose records may match too.
func (l consumedLogs) OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error) {
	at, err := l.Store.OffsetForTime(log, t)
	if err != nil {
		return at, err
	}
	for _, gap := range l.Gaps(log, at) {
		if gap.From < at && at <= gap.To {
			return gap.From, nil
		}
	}
	return at, nil
}

// holders returns the peers that may store records of the token: current replicas, then former
// ones. After rapid growth only former replicas have the old records until repair finishes (P6).
func (c cluster) holders(start token.Token) []topology.Ordinal {
	var list []topology.Ordinal
	if r, ok := c.n.owner.Route(start); ok {
		for _, p := range r.Generation.Replicas {
			list = append(list, p.Ordinal)
		}
	}
	for _, o := range c.n.owner.Holders(token.Range{Start: start, End: start + 1}) {
		if !slices.Contains(list, o) {
			list = append(list, o)
		}
	}
	return slices.DeleteFunc(list, func(o topology.Ordinal) bool { return o == c.n.members.Self() })
}

// ReadRemote reads committed, contiguous batches from a live peer. Offsets that no broker stores
// any more are reported as damaged (P4).
func (c cluster) ReadRemote(ctx context.Context, log topology.LogID, layout topology.Layout, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	peers := slices.DeleteFunc(c.holders(layout.Token(log.Partition)), func(o topology.Ordinal) bool { return !c.n.gossip.IsHostUp(o) })
	res := data.ReadResult{Next: from}
	if end, lost := c.n.replica.Lost(log, from); lost {
		end = min(end, to)
		return data.ReadResult{Next: end, Damaged: []data.OffsetRange{{From: from, To: end}}}, buf, nil
	}
	if len(peers) == 0 {
		return res, buf, nil
	}
	s, buf, err := c.n.streamCurrent(ctx, peers, &topology.TopicDataID{Log: log, Layout: layout}, from, to, maxBytes, buf)
	if err != nil {
		return res, buf, err
	}
	for _, b := range s.Batches {
		h, err := recordbatch.Check(b)
		if err != nil {
			return data.ReadResult{Next: from}, buf, fmt.Errorf("read %s from broker %d: %w", log, s.Peer, err)
		}
		if h.BaseOffset > res.Next {
			break // the peer has a gap before this batch
		}
		if h.Next() <= s.HighWatermark {
			res.Batches = append(res.Batches, data.Batch{Header: h, Bytes: b})
			res.Next = h.Next()
		}
	}
	return res, buf, nil
}
