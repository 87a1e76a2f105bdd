package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// node is a Runner with a store on a file system in memory.
type node struct {
	t testing.TB
	*Runner
	disk     uuid.UUID
	run      uuid.UUID
	fs       *memfs.FS
	kv       *memfs.KV
	store    *data.Store
	stop     func()
	sealed   chan Sealed
	fetched  chan error
	silent   chan bool
	released atomic.Int64
	appended atomic.Int64
	cutTo    atomic.Int64
	learned  atomic.Int64
	knows    atomic.Int64
	streamed atomic.Int64 // how often it asked for records
	readFrom atomic.Int64 // where the latest read from it began
	nodes    []*node
	away     atomic.Bool  // reads from it fail
	older    atomic.Bool  // its release reports no sizes
	busy     atomic.Int64 // this many reads from it return ErrBusy
	givenUp  atomic.Bool  // its disk is known to be lost
	departed atomic.Bool  // it was removed from the cluster
	margin   atomic.Int64 // the catalog lists the offsets below it as a margin
	gaveUp   atomic.Bool  // it has asked to stop leading
	hung     atomic.Bool  // its disk hangs, so it may step down

	unwritable atomic.Bool // as last reported to ownership

	repairRate int64 // of the next start; 0: the default
}

func (n *node) Sealed(s Sealed)                                               { n.sealed <- s }
func (n *node) Fetched(_ topology.GenerationID, _ topology.Ballot, err error) { n.fetched <- err }
func (n *node) LeaderSilent(_ topology.GenerationID, silent bool)             { n.silent <- silent }
func (n *node) LostMajority(topology.GenerationID)                            {}
func (n *node) LongCatchUp(topology.GenerationID)                             {}
func (n *node) Behind(topology.Ordinal, topology.GenerationID)                {}
func (n *node) FaultsChanged([]topology.FaultyFollower)                       {}
func (n *node) Writable(writable bool)                                        { n.unwritable.Store(!writable) }
func (n *node) LogsTruncated([]uuid.UUID)                                     {}
func (n *node) Learn(uuid.UUID)                                               { n.learned.Add(1) }

// CannotWrite fails the test unless the disk is meant to hang.
func (n *node) CannotWrite(_ topology.GenerationID, why string) {
	if n.gaveUp.Store(true); !n.hung.Load() {
		n.t.Errorf("cannot write: %s", why)
	}
}

// Known returns the state in knows, where 0 means TopicKnown.
func (n *node) Known(uuid.UUID) TopicState {
	switch n.knows.Load() {
	case 0:
		return TopicKnown
	case -1:
		return TopicUnknown
	default:
		return TopicDeleted
	}
}

func (n *node) Deleted(topic uuid.UUID) bool { return n.Known(topic) == TopicDeleted }

func (n *node) Layout(uuid.UUID) topology.Layout { return testPartitions }

// Stream reads from the store of another node.
func (n *node) Stream(_ context.Context, peer topology.Ordinal, id topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (Streamed, []byte, error) {
	n.streamed.Add(1)
	if n.nodes[peer].away.Load() {
		return Streamed{Next: from}, buf, topology.ErrUnavailable
	}
	if n.nodes[peer].busy.Add(-1) >= 0 {
		return Streamed{Next: from}, buf, topology.ErrBusy
	}
	n.nodes[peer].readFrom.Store(int64(from))
	res, buf, err := n.nodes[peer].store.ReadTo(id.Log, from, to, maxBytes, buf)
	s := Streamed{Next: res.Next, Damaged: res.Damaged, Ended: err == nil && n.nodes[peer].store.Info(id.Log).End <= from}
	for _, ch := range res.Batches {
		s.Batches = append(s.Batches, ch.Bytes)
	}
	return s, buf, err
}

func (n *node) Sizes(ctx context.Context, peer topology.Ordinal, queries []SizeQuery) ([]Size, error) {
	if n.nodes[peer].away.Load() || n.nodes[peer].older.Load() {
		return nil, topology.ErrUnavailable
	}
	return n.nodes[peer].LocalSizes(ctx, queries)
}

// pipe is one end of a connection in memory.
type pipe struct {
	peer   topology.Ordinal
	dialed bool
	other  *pipe
	owner  *Runner
	frames chan pipeFrame
	closed chan struct{}
	once   *sync.Once

	mu    sync.Mutex
	queue []pipeFrame // under mu: only this end adds to frames of the other
}

type pipeFrame struct {
	kind    byte
	payload []byte
}

func (p *pipe) Peer() topology.Ordinal { return p.peer }
func (p *pipe) KeepPayload() func()    { return nil }
func (p *pipe) Dialed() bool           { return p.dialed }
func (p *pipe) Close()                 { p.once.Do(func() { close(p.closed) }) }

// Queue holds a frame until Flush, so an unflushed frame never arrives.
func (p *pipe) Queue(kind byte, bufs [][]byte, release func()) error {
	defer release()
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.closed:
		return errors.New("closed")
	default:
	}
	if len(p.queue)+len(p.other.frames) >= cap(p.other.frames) {
		return errors.New("queue is full")
	}
	p.queue = append(p.queue, pipeFrame{kind, bytes.Join(bufs, nil)})
	return nil
}

func (p *pipe) Flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.queue {
		p.other.frames <- f
	}
	p.queue = p.queue[:0]
}

func (p *pipe) serve() {
	p.owner.Connected(p)
	defer p.owner.Disconnected(p)
	for {
		select {
		case f := <-p.frames:
			p.owner.Frame(p, f.kind, f.payload)
		case <-p.closed:
			return
		}
	}
}

// dial connects a to b. The result closes the connection and waits.
func dial(a, b *node) func() {
	closed, once := make(chan struct{}), &sync.Once{}
	x := &pipe{peer: b.cfg.Self, dialed: true, owner: a.Runner, frames: make(chan pipeFrame, 10000), closed: closed, once: once}
	y := &pipe{peer: a.cfg.Self, owner: b.Runner, frames: make(chan pipeFrame, 10000), closed: closed, once: once, other: x}
	x.other = y
	var wg sync.WaitGroup
	wg.Go(x.serve)
	wg.Go(y.serve)
	return func() {
		x.Close()
		wg.Wait()
	}
}

func startNodes(t testing.TB, n int) []*node {
	nodes := make([]*node, n)
	for o := range nodes {
		fs := memfs.New(uint64(o), 1<<40)
		nodes[o] = &node{
			t: t, disk: uuid.New(), fs: fs, kv: memfs.NewKV(fs),
			sealed: make(chan Sealed, 100), fetched: make(chan error, 100), silent: make(chan bool, 100),
		}
	}
	for o, nd := range nodes {
		nd.nodes = nodes
		nd.start(topology.Ordinal(o))
		t.Cleanup(func() { nd.stop() })
	}
	return nodes
}

// reserveBytes is small, as the simulated disk holds it in memory.
const reserveBytes = 1 << 20

// start begins a new incarnation on the node's disk.
func (n *node) start(self topology.Ordinal) {
	store, err := data.Open(data.Config{Dir: "/data", FS: n.fs, KV: n.kv, JournalBytes: 1 << 20, ReserveBytes: reserveBytes})
	if err != nil {
		n.t.Fatal(err)
	}
	n.store, n.run = store, uuid.New()
	n.Runner, err = New(Config{
		Self: self, Disk: n.disk, Incarnation: n.run, Store: store, Ledger: n.kv, Owner: n, Topics: n, Streams: n,
		Heartbeat: 20 * time.Millisecond, FailureTimeout: 500 * time.Millisecond, Lease: 500 * time.Millisecond,
		RepairRate:  n.repairRate,
		GivenUp:     func(o topology.Ordinal) bool { return n.nodes[o].givenUp.Load() },
		Holders:     func(token.Range) []topology.Ordinal { return nil },
		Margins:     func(topology.LogID) topology.Margins { return topology.Margins{{0, topology.Offset(n.margin.Load())}} },
		Departed:    func(o topology.Ordinal) bool { return n.nodes[o].departed.Load() },
		Release:     func([]byte) { n.released.Add(1) },
		OnAppended:  func(topology.LogID, recordbatch.Header, []byte) { n.appended.Add(1) },
		OnTruncated: func(_ topology.LogID, end topology.Offset) { n.cutTo.Store(int64(end)) },
	})
	if err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	r := n.Runner
	go func() {
		defer close(done)
		if err := r.Run(ctx); err != nil {
			n.t.Error(err)
		}
	}()
	n.stop = sync.OnceFunc(func() {
		cancel()
		<-done
		if err := store.Close(); err != nil {
			n.t.Error(err)
		}
	})
}

// connectNodes dials both ways between all, until the test ends.
func connectNodes(t testing.TB, nodes []*node) {
	for i, a := range nodes {
		for j, b := range nodes {
			if i != j {
				t.Cleanup(dial(a, b))
			}
		}
	}
}

func nodeGeneration(nodes []*node, v topology.Version, leader int) topology.Generation {
	l := nodes[leader]
	g := topology.Generation{
		Range: token.Range{Start: token.Min, End: token.Min}, Version: v, Leader: topology.Ordinal(leader), Run: l.run,
		Replicas: []topology.Replica{{Ordinal: topology.Ordinal(leader), Disk: l.disk}}, ClusterSize: len(nodes),
	}
	for o, n := range nodes {
		if o != leader {
			g.Replicas = append(g.Replicas, topology.Replica{Ordinal: topology.Ordinal(o), Disk: n.disk})
		}
	}
	return g
}

// eventually waits for cond.
func eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !cond(); {
		if time.Now().After(end) {
			t.Fatalf("not in time: %s", what)
		}
		time.Sleep(time.Millisecond)
	}
}

func (n *node) leads() bool { return len(*n.led.Load()) > 0 }

// startLed starts three connected nodes, the first of which leads the returned generation.
func startLed(t *testing.T) ([]*node, topology.Generation) {
	t.Helper()
	nodes := startNodes(t, 3)
	connectNodes(t, nodes)
	g := nodeGeneration(nodes, 1, 0)
	for _, n := range nodes {
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	return nodes, g
}

// write appends a batch of one record to each of ps and waits for the results.
func (n *node) write(t testing.TB, v topology.Version, ps ...int) []*data.Append {
	t.Helper()
	var round []*data.Append
	for _, p := range ps {
		round = append(round, &data.Append{Log: testLog(p), Batch: testBatch(fmt.Sprint(p), 1)})
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	n.Append(ctx, topology.GenerationID{Start: token.Min, Version: v}, round, nil)
	return round
}

func (n *node) mustWrite(t testing.TB, v topology.Version, ps ...int) topology.Offset {
	t.Helper()
	round := n.write(t, v, ps...)
	for _, a := range round {
		if a.Err != nil {
			t.Fatal(a.Err)
		}
	}
	return round[0].Base
}

// mustStore writes a record and waits for the leader's own copy, which may follow the commit (P1).
func (n *node) mustStore(t *testing.T) {
	t.Helper()
	base := n.mustWrite(t, 1, 0)
	eventually(t, "the leader has stored it", func() bool { return n.store.Info(testLog(0)).End > base })
}

func TestRunnerReplicatesAndTakesOver(t *testing.T) {
	nodes, g := startLed(t)
	var wg sync.WaitGroup
	for p := range 3 {
		wg.Go(func() {
			for i := range 50 {
				if base := nodes[0].mustWrite(t, 1, p); base != topology.Offset(i) {
					t.Errorf("partition %d: base %d, want %d", p, base, i)
				}
			}
		})
	}
	wg.Wait()
	for _, n := range nodes {
		for p := range 3 {
			eventually(t, "all have all", func() bool { return n.store.Info(testLog(p)).HighWatermark == 50 })
		}
	}
	eventually(t, "the lease", func() bool { return nodes[0].Lease(token.Min) })
	eventually(t, "batches are given back", func() bool { return nodes[0].released.Load() == 150 })
	eventually(t, "a follower reports its appends", func() bool { return nodes[1].appended.Load() >= 150 })
	if n := nodes[1].appended.Load(); n != 150 {
		t.Errorf("a follower reported %d batches", n)
	}
	for _, s := range nodes[0].Status() {
		for _, f := range s.Followers {
			if !f.Connected || !f.InSync {
				t.Errorf("%+v", f)
			}
		}
	}

	// Broker 1 takes over with the promises of itself and broker 2.
	b := topology.Ballot{Round: 1, Ordinal: 1}
	var d topology.Decision
	for _, n := range nodes[1:] {
		n.Seal(g, b)
		s := <-n.sealed
		if s.Err != nil || len(s.States) != 3 || s.States[0].End != 50 || s.States[0].HighWatermark != 50 {
			t.Fatalf("%+v", s)
		}
		d.Ends = nil
		for _, st := range s.States {
			d.Ends = append(d.Ends, topology.LogEnd{Log: st.Log, Layout: st.Layout, End: st.End})
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	lost := []*data.Append{{Log: testLog(0), Batch: testBatch("lost", 1)}}
	given := make(chan struct{})
	go func() {
		defer close(given)
		nodes[0].Append(ctx, g.ID(), lost, nil)
	}()
	eventually(t, "the old leader has written it", func() bool { return nodes[0].store.Info(testLog(0)).End == 51 })
	d.Closes, d.Next, d.Ballot = []topology.GenerationID{g.ID()}, []topology.Generation{nodeGeneration(nodes, 2, 1)}, b
	for _, n := range nodes {
		n.Apply(d)
		n.Open(d.Next[0], d.Ends, time.Time{})
	}
	<-given
	cancel()
	if !errors.Is(lost[0].Err, topology.ErrGenerationClosed) {
		t.Errorf("%v", lost[0].Err)
	}
	eventually(t, "broker 1 leads", nodes[1].leads)
	if base := nodes[1].mustWrite(t, 2, 0); base != 50 {
		t.Errorf("base %d", base)
	}
	if to := nodes[0].cutTo.Load(); to != 50 {
		t.Errorf("the old leader cut to %d", to)
	}
	eventually(t, "the old leader follows", func() bool { return nodes[0].store.Info(testLog(0)).End == 51 })
	if v := nodes[0].store.Info(testLog(0)).Version; v != 2 {
		t.Errorf("version %d", v)
	}
	if nodes[0].Lease(token.Min) {
		t.Error("the old leader has the lease")
	}
}

func TestRunnerOutcomes(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	nodes[0].Open(g, nil, time.Time{})
	eventually(t, "broker 0 leads", nodes[0].leads)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	a := []*data.Append{{Log: testLog(0), Batch: testBatch("x", 1)}}
	nodes[0].Append(ctx, g.ID(), a, nil) // no majority is there
	if !errors.Is(a[0].Err, topology.ErrOutcomeUnknown) {
		t.Errorf("%v", a[0].Err)
	}
	for name, c := range map[string]struct {
		n    *node
		v    topology.Version
		want error
	}{
		"a generation that is not here": {nodes[0], 7, topology.ErrGenerationClosed},
		"nothing is open":               {nodes[1], 1, topology.ErrGenerationClosed},
	} {
		if r := c.n.write(t, c.v, 0); !errors.Is(r[0].Err, c.want) {
			t.Errorf("%s: %v", name, r[0].Err)
		}
	}
}

// P2, P6: a broker without history serves at once, and fetches the missing records in the background.
func TestP6RunnerRepairs(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	cuts := []func(){dial(nodes[0], nodes[1]), dial(nodes[1], nodes[0])}
	for _, n := range nodes[:2] {
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	for range 20 {
		nodes[0].mustWrite(t, 1, 0, 1)
	}
	for _, cut := range cuts {
		cut()
	}
	d := topology.Decision{Closes: []topology.GenerationID{g.ID()}, Next: []topology.Generation{nodeGeneration(nodes, 2, 2)}}
	for p := range 2 {
		d.Ends = append(d.Ends, topology.LogEnd{Log: testLog(p), Layout: testPartitions, End: 20})
	}
	connectNodes(t, nodes)
	for _, n := range nodes {
		n.Apply(d)
		n.Open(d.Next[0], d.Ends, time.Time{})
	}
	eventually(t, "broker 2 leads", nodes[2].leads)
	if base := nodes[2].mustWrite(t, 2, 0); base != 20 {
		t.Errorf("base %d", base)
	}
	for p := range 2 {
		eventually(t, "repaired", func() bool { return len(nodes[2].store.Gaps(testLog(p), 20)) == 0 })
	}
	eventually(t, "whole", func() bool { return nodes[2].HasInternalLogs(token.Min) })
	eventually(t, "21 chunks", func() bool { // the last one may be on the others before it is here
		batches := 0
		for next := topology.Offset(0); next < 21; { // one that came while there was a gap before it lies in a segment of its own
			res, _, err := nodes[2].store.Read(testLog(0), next, 1<<20, nil)
			if err != nil || len(res.Batches) == 0 {
				return false
			}
			batches += len(res.Batches)
			next = res.Next
		}
		return batches == 21
	})
}

// A restarted broker places its logs without the catalog, and continues as a follower.
func TestRunnerRestarts(t *testing.T) {
	nodes := startNodes(t, 2)
	g := nodeGeneration(nodes, 1, 0)
	cut := dial(nodes[0], nodes[1])
	for _, n := range nodes {
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	nodes[0].mustWrite(t, 1, 0)
	cut()
	nodes[1].stop()
	nodes[1].start(1)
	t.Cleanup(nodes[1].stop)
	if n := nodes[1].local.layouts.of(testTopic); n != testPartitions {
		t.Errorf("%d partitions are known", n)
	}
	nodes[1].Open(g, nil, time.Time{})
	t.Cleanup(dial(nodes[0], nodes[1]))
	if base := nodes[0].mustWrite(t, 1, 0); base != 1 {
		t.Errorf("base %d", base)
	}
}

// O2: a replica fetches the records above the high watermark for a proposer.
func TestO2RunnerCopies(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	cut := dial(nodes[0], nodes[1])
	for _, n := range nodes {
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	for range 5 {
		nodes[0].mustWrite(t, 1, 0)
	}
	cut()
	b := topology.Ballot{Round: 1, Ordinal: 2}
	nodes[2].Seal(g, b)
	if s := <-nodes[2].sealed; s.Err != nil || len(s.States) != 0 {
		t.Fatalf("%+v", s)
	}
	nodes[2].Fetch(g, b, []topology.Piece{{Log: testLog(0), Layout: testPartitions, From: 2, To: 5, Source: 1}})
	if err := <-nodes[2].fetched; err != nil {
		t.Fatal(err)
	}
	if gaps := nodes[2].store.Gaps(testLog(0), 5); len(gaps) != 1 || gaps[0] != (data.OffsetRange{From: 0, To: 2}) {
		t.Errorf("%v", gaps)
	}
	// The log is new here, and its topic may not be known yet: a restart must still find the copy to truncate it (P4).
	if known, err := new(layoutStore).load(nodes[2].kv); err != nil || known[testTopic] != testPartitions {
		t.Errorf("partitions %v are known after a restart: %v", known, err)
	}
	// Records after a gap do not count: the next promise reports the contiguous end.
	nodes[2].Seal(g, topology.Ballot{Round: 2})
	if s := <-nodes[2].sealed; len(s.States) != 1 || s.States[0].End != 0 {
		t.Errorf("%+v", s)
	}
	nodes[2].Fetch(g, b, nil)
	if err := <-nodes[2].fetched; err == nil {
		t.Error("copied for a ballot that was overtaken")
	}
}

// O2, P6: a fetch waits for a source that is at its read limit, instead of failing the decision or the
// repair.
func TestO2CopiesFromABusyBroker(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	for _, n := range nodes {
		n.Open(g, nil, time.Time{})
	}
	if err := nodes[1].store.FillFrom(testLog(0), [][]byte{testBatch("x", 1)}, topology.Compaction{}, false); err != nil {
		t.Fatal(err)
	}
	b := topology.Ballot{Round: 1, Ordinal: 2}
	nodes[2].Seal(g, b)
	if s := <-nodes[2].sealed; s.Err != nil {
		t.Fatal(s.Err)
	}
	nodes[1].busy.Store(3)
	nodes[2].Fetch(g, b, []topology.Piece{{Log: testLog(0), Layout: testPartitions, From: 0, To: 1, Source: 1}})
	if err := <-nodes[2].fetched; err != nil {
		t.Error(err)
	}
}

// P3: a follower with a gap in the open span gets the missing records from the leader, and is in sync.
func TestP3RunnerFillsAGapInTheOpenSpan(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	t.Cleanup(dial(nodes[0], nodes[1]))
	for _, n := range nodes[:2] {
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	for range 5 {
		nodes[0].mustWrite(t, 1, 0)
	}
	res, _, err := nodes[0].store.ReadTo(testLog(0), 2, 4, 1<<20, nil)
	if err != nil {
		t.Fatal(err)
	}
	var piece [][]byte
	for _, ch := range res.Batches {
		piece = append(piece, bytes.Clone(ch.Bytes))
	}
	if err := nodes[2].store.FillFrom(testLog(0), piece, topology.Compaction{}, false); err != nil {
		t.Fatal(err)
	}
	nodes[2].Open(g, nil, time.Time{})
	t.Cleanup(dial(nodes[0], nodes[2]))
	eventually(t, "it holds all", func() bool {
		return nodes[2].store.Info(testLog(0)).End == 5 && len(nodes[2].store.Gaps(testLog(0), 5)) == 0
	})
	eventually(t, "it is in step", func() bool {
		f := nodes[0].Status()[0].Followers[1]
		return f.Ordinal == 2 && f.InSync && f.Lag == 0
	})
}

// T3, P6: repair creates no log of an unknown topic, and asks the catalog to learn it.
func TestT3RepairMakesNoTopic(t *testing.T) {
	nodes := startNodes(t, 1)
	n := nodes[0]
	n.knows.Store(-1)
	log := topology.LogID{Topic: topology.PositionsTopic(testTopic)}
	n.Open(nodeGeneration(nodes, 2, 0), []topology.LogEnd{{Log: log, Layout: testPartitions, End: 5}}, time.Time{})
	eventually(t, "the topic is asked for", func() bool { return n.learned.Load() > 0 })
	if n.HasInternalLogs(token.Min) {
		t.Error("positions that are missing do not count")
	}
	n.knows.Store(int64(TopicDeleted))
	n.repair.requestScan()
	eventually(t, "nothing is missing of a deleted topic", func() bool { return n.HasInternalLogs(token.Min) })
	if len(n.store.Logs()) > 0 {
		t.Error("a log was made")
	}
}

func TestP6NoGenerationOpensDuringADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 1)
		n := nodes[0]
		if !n.UnlessReplica(t.Context(), 0, func() bool {
			n.Open(nodeGeneration(nodes, 1, 0), nil, time.Time{})
			synctest.Wait()
			return !n.leads()
		}) {
			t.Error("the deletion did not run, or the generation opened meanwhile")
		}
		if n.UnlessReplica(t.Context(), 0, func() bool { return true }) {
			t.Error("a replica deleted its copy")
		}
	})
}
