package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// benchCore returns a Core whose effects the benchmark handles itself.
func benchCore(b *testing.B, self int) (*cluster, *Core, topology.Generation) {
	c := newCluster(b, 3)
	g := c.generation(1, 0)
	br := c.brokers[self]
	br.step(Opened{Gen: g})
	br.busy()
	return c, br.core, g
}

// BenchmarkLeaderGroupCommit takes 4 batches through a leader's Core: offsets, messages to both
// followers, the local write and the acknowledgements.
func BenchmarkLeaderGroupCommit(b *testing.B) {
	c, core, g := benchCore(b, 0)
	now := c.now
	for i := range uint64(2) {
		peer := topology.Ordinal(i + 1)
		core.Step(now, Connected{Peer: peer, Conn: i + 1, Dialed: true})
		core.Step(now, &Received{Conn: i + 1, Msg: &wire.Ends{Gen: g.ID(), Disk: c.brokers[peer].disk}})
	}
	batches := make([]*data.Append, 4)
	for i := range batches {
		batches[i] = &data.Append{Log: testLog(i % 3), Batch: testBatch("a value of some bytes", 10)}
	}
	round := &GroupCommit{Gen: g.ID(), Batches: batches}
	acks := [2]*Received{{Conn: 1, Msg: &wire.Ack{Gen: g.ID()}}, {Conn: 2, Msg: &wire.Ack{Gen: g.ID()}}}
	b.ReportAllocs()
	for b.Loop() {
		round.ID++
		var seqs [2]uint64
		var store uint64
		for _, e := range core.Step(now, round) {
			switch e := e.(type) {
			case *Send:
				if m, ok := e.Msg.(*wire.Append); ok {
					seqs[e.Conn-1] = m.Seq
				}
			case *Store:
				store = e.ID
			}
		}
		core.Step(now, Stored{ID: store})
		resolved := false
		for i, a := range acks {
			a.Msg.(*wire.Ack).Seq = seqs[i]
			for _, e := range core.Step(now, a) {
				_, ok := e.(*Resolve)
				resolved = resolved || ok
			}
		}
		if !resolved {
			b.Fatal("not resolved")
		}
	}
}

// BenchmarkFollowerFrame takes a message of 4 batches through the codec and a follower's Core.
func BenchmarkFollowerFrame(b *testing.B) {
	c, core, g := benchCore(b, 1)
	now := c.now
	core.Step(now, Connected{Peer: 0, Conn: 1})
	m := &wire.Append{Gen: g.ID(), Incarnation: g.Run}
	for i := range 4 {
		m.Entries = append(m.Entries, wire.Entry{Log: testLog(i % 3), Layout: testPartitions, Batch: testBatch("a value of some bytes", 10)})
	}
	received := &Received{Conn: 1}
	var next [3]topology.Offset
	var buf []byte
	b.ReportAllocs()
	for b.Loop() {
		m.Seq++
		for i := range m.Entries {
			w := &m.Entries[i]
			w.Base = next[i%3]
			recordbatch.SetPosition(w.Batch, w.Base, g.Version)
			next[i%3] += 10
		}
		buf = encode(buf[:0], m)
		b.SetBytes(int64(len(buf)))
		msg, ref, err := decodeOwned(&pipe{}, wire.KindAppend, buf)
		if err != nil {
			b.Fatal(err)
		}
		received.Msg, received.Ref = msg, ref
		var store uint64
		for _, e := range core.Step(now, received) {
			if s, ok := e.(*Store); ok {
				store = s.ID
			}
		}
		acked := false
		for _, e := range core.Step(now, Stored{ID: store}) {
			if s, ok := e.(*Send); ok && len(s.Msg.(*wire.Ack).Rejected) == 0 {
				acked = true
			}
		}
		if !acked {
			b.Fatal("not acknowledged")
		}
	}
}

// BenchmarkRunnerSingleNode appends one batch on a single broker with an in-memory file system.
func BenchmarkRunnerSingleNode(b *testing.B) {
	nodes := startNodes(b, 1)
	g := nodeGeneration(nodes, 1, 0)
	nodes[0].Open(g, nil, time.Time{})
	eventually(b, "it leads", nodes[0].leads)
	batch := testBatch("a value of some bytes", 10)
	a := &data.Append{Log: testLog(0), Batch: batch}
	round := []*data.Append{a}
	b.ReportAllocs()
	for b.Loop() {
		nodes[0].Append(b.Context(), topology.GenerationID{Start: token.Min, Version: 1}, round, nil)
		if a.Err != nil {
			b.Fatal(a.Err)
		}
	}
}
