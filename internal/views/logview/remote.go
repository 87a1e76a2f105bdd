package logview

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker"
)

// remoteTimeout bounds one remote read or snapshot write.
const remoteTimeout = 10 * time.Second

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

// ReadRemote reads committed, contiguous batches from a live peer. Offsets that no broker stores
// any more are reported as damaged (P4).
func (rm Remote) ReadRemote(ctx context.Context, log topology.LogID, layout topology.Layout, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	peers := slices.DeleteFunc(rm.Holders(layout.Token(log.Partition)), func(o topology.Ordinal) bool { return !rm.src.Peers.IsHostUp(o) })
	res := data.ReadResult{Next: from}
	if end, lost := rm.src.Replication.Lost(log, from); lost {
		end = min(end, to)
		return data.ReadResult{Next: end, Damaged: []data.OffsetRange{{From: from, To: end}}}, buf, nil
	}
	if len(peers) == 0 {
		return res, buf, nil
	}
	s, buf, err := rm.streamCurrent(ctx, peers, &topology.TopicDataID{Log: log, Layout: layout}, from, to, maxBytes, buf)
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

// streamCurrent reads from the first of peers whose copy cannot hold deleted keys (C4).
func (rm Remote) streamCurrent(ctx context.Context, peers []topology.Ordinal, id *topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (s interbroker.StreamResult, _ []byte, err error) {
	for len(peers) > 0 {
		s, buf, err = rm.src.Peers.StreamFile(ctx, peers, id, from, to, maxBytes, buf)
		if err != nil || max(from, s.Compaction.Cleaned) >= rm.src.Store.Compaction(id.Log).Horizon {
			return s, buf, err
		}
		peers = slices.DeleteFunc(peers, func(o topology.Ordinal) bool { return o == s.Peer })
	}
	return interbroker.StreamResult{Next: from}, buf, nil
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
