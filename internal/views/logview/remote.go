package logview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	// remoteTimeout bounds one remote read, search by time or snapshot write.
	remoteTimeout = 10 * time.Second

	// A peer serves only a few reads at a time, and a new leader starts many. A read that was rejected
	// for that reason is repeated every busyDelay, for up to busyTimeout.
	busyDelay   = 5 * time.Millisecond
	busyTimeout = 2 * time.Second
)

// Remote reads the copies of other brokers. It implements fetch.Remote.
type Remote struct{ src *Sources }

// Holders returns the peers that may store records of the token: current replicas, then former
// ones. After rapid growth only former replicas have the old records until repair finishes (P6).
func (rm Remote) Holders(start token.Token) []topology.Ordinal {
	var list []topology.Ordinal
	if r, ok := rm.src.Ownership.Route(start); ok {
		for _, p := range r.Generation.Replicas {
			list = append(list, p.Ordinal)
		}
	}
	for _, o := range rm.src.Ownership.Holders(token.Range{Start: start, End: start + 1}) {
		if !slices.Contains(list, o) {
			list = append(list, o)
		}
	}
	return slices.DeleteFunc(list, func(o topology.Ordinal) bool { return o == rm.src.Self })
}

// HasOnlyCopy reports whether this broker leads a log that no other broker has ever replicated. What
// the local copy lacks is then lost, and readers need not wait for repair to find that out (P4).
func (rm Remote) HasOnlyCopy(log topology.LogID) bool {
	layout := rm.src.Topics.Layout(log.Topic)
	if layout == 0 {
		return false
	}
	_, leads := rm.src.Replication.Inherited(log, layout)
	return leads && len(rm.Holders(layout.Token(log.Partition))) == 0
}

// ReadRemote reads committed, contiguous batches from a live peer. Offsets that no broker stores
// any more are reported as damaged (P4).
func (rm Remote) ReadRemote(ctx context.Context, log topology.LogID, layout topology.Layout, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	if end, lost := rm.src.Replication.Lost(log, from); lost {
		end = min(end, to)
		return data.ReadResult{Next: end, Damaged: []data.OffsetRange{{From: from, To: end}}}, buf, nil
	}
	id := &topology.TopicDataID{Log: log, Layout: layout}
	giveUp := time.Now().Add(busyTimeout)
	for {
		var failures error
		for _, peer := range rm.liveHolders(layout.Token(log.Partition)) {
			res, grown, err := rm.readPeer(ctx, peer, id, from, to, maxBytes, buf)
			buf = grown
			if res.Next > from {
				return res, buf, nil
			}
			failures = errors.Join(failures, err)
		}
		retry := errors.Is(failures, topology.ErrBusy) && time.Now().Before(giveUp)
		if !retry || !wait.Sleep(ctx, busyDelay) {
			return data.ReadResult{Next: from}, buf, failures
		}
	}
}

// liveHolders returns the holders that are up. The last one that let a read time out comes last,
// because a broker whose disk hangs stays up.
func (rm Remote) liveHolders(start token.Token) []topology.Ordinal {
	live := slices.DeleteFunc(rm.Holders(start), func(o topology.Ordinal) bool { return !rm.src.Peers.IsHostUp(o) })
	slow := rm.src.slowPeer.Load()
	if slow == nil || !slices.Contains(live, *slow) {
		return live
	}
	others := slices.DeleteFunc(live, func(o topology.Ordinal) bool { return o == *slow })
	return append(others, *slow)
}

// readPeer returns no batches if the peer lacks the offset, or if its copy may hold deleted keys (C4).
func (rm Remote) readPeer(ctx context.Context, peer topology.Ordinal, id *topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	res := data.ReadResult{Next: from}
	if ctx.Err() != nil {
		return res, buf, ctx.Err()
	}
	s, buf, err := rm.src.Peers.StreamFile(ctx, []topology.Ordinal{peer}, id, from, to, maxBytes, buf)
	if errors.Is(err, context.DeadlineExceeded) {
		rm.src.slowPeer.Store(&peer)
	}
	if err != nil {
		return res, buf, err
	}
	if max(from, s.Compaction.Cleaned) < rm.src.Store.Compaction(id.Log).Horizon {
		return res, buf, nil
	}
	for _, b := range s.Batches {
		h, err := recordbatch.Check(b)
		if err != nil {
			return data.ReadResult{Next: from}, buf, fmt.Errorf("read %s from broker %d: %w", id.Log, peer, err)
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

// ReadRemote is like Remote.ReadRemote, with a deadline of its own.
func (l Led) ReadRemote(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	layout := l.src.Topics.Layout(log.Topic)
	if layout == 0 {
		return data.ReadResult{}, buf, topology.ErrUnknownTopic
	}
	ctx, cancel := context.WithTimeout(ctx, remoteTimeout)
	defer cancel()
	return l.src.Remote().ReadRemote(ctx, log, layout, from, to, maxBytes, buf)
}
