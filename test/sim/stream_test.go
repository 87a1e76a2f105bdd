//go:build integration

package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication"
)

// read reads batches for a follower that is behind.
func (r *replica) read(e replication.Read) {
	b := r.b
	ev := &replication.BatchesRead{ID: e.ID, Start: b.store.Info(e.Log).Start}
	res, _, err := b.store.ReadTo(e.Log, e.From, e.To, e.Max, nil)
	ev.Err = err
	for _, c := range res.Batches {
		ev.Batches = append(ev.Batches, replication.ReadBatch{Base: c.Header.BaseOffset, Next: c.Header.Next(), Batch: c.Bytes})
	}
	r.step(ev)
}

// fetch copies pieces from their sources, one after the other.
func (r *replica) fetch(id uint64, g topology.Generation, pieces []topology.Piece, begins []topology.LogEnd) {
	b, s := r.b, r.b.s
	at := 0
	var next func()
	next = func() {
		if at == len(pieces) {
			ev := &replication.PiecesFetched{ID: id}
			for _, p := range pieces {
				ev.Logs = append(ev.Logs, r.held(p.Log, g.Version, beginOf(begins, p.Log)))
			}
			r.step(ev)
			return
		}
		p := pieces[at]
		r.stream(streaming{p.Source, p.Log, p.From, p.To, false}, func(err error) {
			if err != nil && !r.Deleted(p.Log.Topic) {
				s.tracef(b, "fetch %s [%d,%d) from b%d: %v", s.logName(p.Log), p.From, p.To, p.Source, err)
				r.step(&replication.PiecesFetched{ID: id, Err: err})
				return
			}
			at++
			next()
		})
	}
	next()
}

// streaming is a request for a part of a log. decided asks only for what the source knows to be decided (P9).
type streaming struct {
	source   topology.Ordinal
	log      topology.LogID
	from, to topology.Offset
	decided  bool
}

// piece is a part of a log on the way from a peer.
type piece struct {
	batches [][]byte
	next    topology.Offset
}

// stream copies a part of a log of a peer into the own store: whole batches only, within the part.
func (r *replica) stream(q streaming, done func(error)) {
	b, s := r.b, r.b.s
	if q.from >= q.to {
		done(nil)
		return
	}
	s.net.call(b, q.source, q, 2*time.Second, func(peer *broker, reply func(any)) {
		if peer.refuses(b) || b.refuses(peer) {
			reply(errReset)
			return
		}
		to := q.to
		if q.decided {
			to = max(q.from, min(to, peer.store.Info(q.log).HighWatermark))
		}
		res, _, err := peer.store.ReadTo(q.log, q.from, to, 1<<20, nil)
		if err != nil {
			reply(err)
			return
		}
		if info := peer.store.Info(q.log); res.Next <= q.from && info.End <= q.from {
			reply(&data.OutOfRange{Start: info.Start, End: q.from})
			return
		}
		p := piece{next: res.Next}
		for _, c := range res.Batches {
			if c.Header.BaseOffset >= q.from && c.Header.Next() <= q.to {
				p.batches = append(p.batches, slices.Clone(c.Bytes))
			}
		}
		reply(p)
	}, func(resp any, err error) {
		if e, ok := resp.(error); ok {
			err = e
		}
		p, _ := resp.(piece)
		if err == nil && len(p.batches) == 0 {
			if q.decided && p.next > q.from { // the source has a gap there too
				q.from = p.next
				r.stream(q, done)
				return
			}
			err = errors.New("the source has nothing of it")
		}
		if err != nil {
			done(err)
			return
		}
		s.after(b.diskDelay(), b.guard(func() {
			err := b.store.FillFrom(q.log, p.batches, topology.Compaction{}, false)
			r.observeWrite(err)
			if b.diskCrashed() {
				return
			}
			if err != nil {
				done(err)
				return
			}
			b.disk.held[q.log] = max(b.disk.held[q.log], b.store.Info(q.log).End)
			s.check.filled(b, q.log)
			q.from = p.next
			r.stream(q, done)
		}))
	})
}
