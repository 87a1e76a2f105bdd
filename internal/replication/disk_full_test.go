package replication

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// P5, O2: a fetch for a decision may use the reserve of a full disk.
func TestP5ADecisionIsCopiedToAFullDisk(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	t.Cleanup(dial(nodes[0], nodes[1]))
	for _, n := range nodes {
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	for range 3 {
		nodes[0].mustWrite(t, 1, 0)
	}
	nodes[2].fs.SetForeign(nodes[2].store.DiskUsage().Free)
	b := topology.Ballot{Round: 1, Ordinal: 2}
	nodes[2].Seal(g, b)
	if s := <-nodes[2].sealed; s.Err != nil {
		t.Fatal(s.Err)
	}
	nodes[2].Fetch(g, b, []topology.Piece{{Log: testLog(0), Layout: testPartitions, From: 0, To: 3, Source: 1}})
	if err := <-nodes[2].fetched; err != nil {
		t.Errorf("nobody can close the generation: %v", err)
	}
}

// P1, P5: space is checked before offsets are assigned. A full leader rejects produce requests and
// keeps leading, and internal logs use the reserve.
func TestP1FullDiskIsNoFailedWrite(t *testing.T) {
	t.Parallel()
	nodes, g := startLed(t)
	nodes[0].mustStore(t)
	usage := nodes[0].store.DiskUsage()
	nodes[0].fs.SetForeign(usage.Free - (reserveBytes - usage.Reserve) - 2000) // bytes until produce requests are rejected

	// A store that last saw ample space admits writes unchecked for a moment. A fast machine fills
	// this small reserve within it.
	if free := nodes[0].store.DiskUsage().Free; free > reserveBytes {
		t.Fatalf("%d bytes are free, want less than the reserve", free)
	}
	var refused error
	for refused == nil {
		refused = nodes[0].write(t, 1, 0)[0].Err
	}
	if !errors.Is(refused, topology.ErrDiskFull) {
		t.Errorf("%v", refused)
	}
	internal := []*data.Append{{Log: testLog(1), Internal: true, Batch: testBatch("position", 1)}}
	nodes[0].Append(t.Context(), g.ID(), internal, nil)
	if internal[0].Err != nil {
		t.Errorf("positions on a full disk: %v", internal[0].Err)
	}
	nodes[0].fs.SetForeign(0)
	nodes[0].mustWrite(t, 1, 0)
}

// P1, P5: a leader without any reserve keeps leading if no other replica could write. Otherwise each
// generation would end at once, until the decisions filled the database.
func TestP5UsedUpReserveIsNoFailedWrite(t *testing.T) {
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			nodes := startNodes(t, n)
			connectNodes(t, nodes)
			g := nodeGeneration(nodes, 1, 0)
			for _, b := range nodes {
				b.Open(g, nil, time.Time{})
			}
			eventually(t, "broker 0 leads", nodes[0].leads)
			nodes[0].mustWrite(t, 1, 0)
			for _, b := range nodes {
				eventually(t, "it is written", func() bool { return b.store.Info(testLog(0)).End == 1 })
				b.fs.SetForeign(1 << 50)
				eventually(t, "the disk is full", func() bool { return b.store.Admit(1) != nil })
			}
			eventually(t, "the leader knows of all", func() bool { return !nodes[0].replaceable(g.ID()) })
			position := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				a := &data.Append{Log: testLog(1), Internal: true, Batch: testBatch("position", 1)}
				nodes[0].Append(ctx, g.ID(), []*data.Append{a}, nil)
				return a.Err
			}
			if err := position(); !errors.Is(err, topology.ErrDiskFull) {
				t.Errorf("positions without any room: %v", err)
			}
			for _, b := range nodes {
				b.fs.SetForeign(0)
			}
			if err := position(); err != nil {
				t.Errorf("positions when there is room again: %v", err)
			}
		})
	}
}

// P1, P5: no offset is assigned unless a majority has free space, and the producer learns why.
func TestP5FollowerDisksAreFull(t *testing.T) {
	nodes, g := startLed(t)
	nodes[0].mustWrite(t, 1, 0)
	followersFull := func(full ...bool) func() bool {
		return func() bool {
			nodes[0].mu.Lock()
			defer nodes[0].mu.Unlock()
			for i, f := range nodes[0].core.gens.byID[g.ID()].lead.followers {
				if f.full != full[i] {
					return false
				}
			}
			return true
		}
	}
	nodes[1].fs.SetForeign(nodes[1].store.DiskUsage().Free)
	eventually(t, "the leader knows of one", followersFull(true, false))
	nodes[0].mustWrite(t, 1, 0)
	nodes[2].fs.SetForeign(nodes[2].store.DiskUsage().Free)
	eventually(t, "the leader knows of both", followersFull(true, true))
	if err := nodes[0].write(t, 1, 0)[0].Err; !errors.Is(err, topology.ErrDiskFull) {
		t.Errorf("%v", err)
	}
	nodes[1].fs.SetForeign(0)
	eventually(t, "there is room at one", followersFull(false, true))
	nodes[0].mustWrite(t, 1, 0)
}

// P6, P5: repair fetches no records while the disk is full, and resumes afterwards.
func TestP6FullDiskAsksForNothing(t *testing.T) {
	t.Parallel()
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	cut := dial(nodes[0], nodes[1])
	for _, n := range nodes[:2] {
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	for range 5 {
		nodes[0].mustWrite(t, 1, 0)
	}
	cut()
	b := nodes[2]
	b.fs.SetForeign(b.store.DiskUsage().Free)
	eventually(t, "the disk is full", func() bool { return b.store.Admit(1) != nil })
	next := nodeGeneration(nodes, 2, 1)
	b.Open(next, []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: 5}}, time.Time{})
	eventually(t, "it knows what is missing", func() bool { return len(b.repair.scan()) == 1 })
	if b.repair.repairAll(t.Context(), userLogs) {
		t.Error("nothing is missing")
	}
	if n := b.streamed.Load(); n != 0 {
		t.Errorf("it asked %d times", n)
	}
	b.fs.SetForeign(0)
	eventually(t, "repaired", func() bool { return len(b.store.Gaps(testLog(0), 5)) == 0 })
}
