package replication

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// P4: pending batches below the decided end commit, and the others never will.
func TestP4DecisionResolvesWhatWasInFlight(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	// Batch 2 reaches only broker 1, and batch 3 no follower.
	c.disconnect(c.brokers[0], c.brokers[2])
	c.brokers[0].stalled = true
	two := c.append(0, 1, 0)
	for len(c.queue) > 0 {
		c.deliver(0)
	}
	c.brokers[1].busy()
	c.queue = nil // the acknowledgement is lost
	c.disconnect(c.brokers[0], c.brokers[1])
	three := c.append(0, 1, 0)
	c.brokers[0].stalled = false
	c.run()
	two.open(t)
	d := c.decide(1, 1, 1, 1, 2)
	if d.Ends[0].End != 2 {
		t.Fatalf("decided end %d", d.Ends[0].End)
	}
	c.applyAll(d)
	two.ok(t)
	three.is(t, topology.ErrGenerationClosed)
	if n := c.brokers[0].log(testLog(0)).end(); n != 2 {
		t.Errorf("the old leader holds up to %d", n)
	}
	c.connectAll()
	c.run()
	o := c.append(1, 2, 0)
	c.run()
	o.ok(t)
	if o.bases[0] != 2 {
		t.Errorf("base %d", o.bases[0])
	}
	c.append(0, 1, 0).is(t, topology.ErrGenerationClosed)
}

// A log takes no appends until its truncation succeeds. Other logs are unaffected.
func TestP4FailedTruncation(t *testing.T) {
	c := three(t)
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	c.append(0, 1, 0)
	for c.brokers[0].busy() {
	}
	c.disconnect(c.brokers[0], c.brokers[1])
	c.disconnect(c.brokers[0], c.brokers[2])
	for _, b := range c.brokers[1:] {
		b.start(1) // their pending writes are lost
		b.stalled = false
		b.step(Opened{Gen: c.brokers[0].core.gens.sorted[0].desc})
	}
	for _, b := range c.brokers[1:] {
		for b.busy() {
		}
	}
	d := c.decide(1, 1, 1, 1, 2)
	c.brokers[0].cutFails[testLog(0)] = true
	c.applyAll(d)
	c.connectAll()
	c.run()
	o := c.append(1, 2, 0, 1)
	c.run()
	o.ok(t)
	c.tick(time.Second)
	if tail := c.brokers[0].log(testLog(0)).batches; len(tail) != 1 || tail[0].version != 1 {
		t.Fatalf("appended above a tail that was not cut: %v", tail)
	}
	delete(c.brokers[0].cutFails, testLog(0))
	c.tick(2 * time.Second)
	if tail := c.brokers[0].log(testLog(0)).batches; len(tail) != 1 || tail[0].version != 2 {
		t.Errorf("%v", tail)
	}
}

// P4: a decision without a preceding seal waits for the writes in flight, and truncates them too.
func TestP4DecisionWithoutASeal(t *testing.T) {
	c := three(t)
	for _, b := range c.brokers {
		b.stalled = true
	}
	c.append(0, 1, 0)
	c.queue = nil // it reaches no follower
	d := topology.Decision{Closes: []topology.GenerationID{{Start: token.Min, Version: 1}}, Next: []topology.Generation{c.generation(2, 1)}}
	b := c.brokers[0]
	b.apply(d)
	if b.cuts > 0 || len(b.later) > 0 {
		t.Fatal("it is cut while a write is under way")
	}
	b.stalled = false
	c.run()
	if n := len(b.log(testLog(0)).batches); n != 0 {
		t.Errorf("%d chunks are left", n)
	}
}

// P4: a leader rejects appends to a log until it has truncated it.
func TestP4LeaderOfAnUntruncatedLog(t *testing.T) {
	c := three(t)
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	c.append(0, 1, 0)
	for c.brokers[0].busy() {
	}
	b := c.brokers[0]
	b.cutFails[testLog(0)] = true
	next := c.generation(2, 0)
	b.apply(topology.Decision{Closes: []topology.GenerationID{{Start: token.Min, Version: 1}}, Next: []topology.Generation{next}})
	b.step(Opened{Gen: next})
	later := func() {
		c.now = c.now.Add(300 * time.Millisecond)
		for b.step(Tick{}); b.busy(); {
		}
	}
	for b.busy() {
	}
	later()
	c.append(0, 2, 0).is(t, topology.ErrUnavailable)
	delete(b.cutFails, testLog(0))
	later()
	if o := c.append(0, 2, 0); o.done > 0 {
		t.Errorf("refused after the cut: %v", o.errs)
	}
}

// P4, O10: a replayed decision is examined if either half of a join, or a split range, may have a tail
// to truncate, however far apart their versions are.
func TestP4ReplayedSplitsAndJoins(t *testing.T) {
	n := startNodes(t, 1)[0]
	half := token.OfOrdinal(1)
	a, b := token.Range{Start: token.Min, End: half}, token.Range{Start: half, End: token.Min}
	gen := func(r token.Range, v topology.Version) topology.Generation {
		return topology.Generation{Range: r, Version: v}
	}
	id := func(r token.Range, v topology.Version) topology.GenerationID { return gen(r, v).ID() }
	whole := token.Range{Start: token.Min, End: token.Min}
	split := topology.Decision{Closes: []topology.GenerationID{id(whole, 1)}, Next: []topology.Generation{gen(a, 2), gen(b, 2)}}
	later := topology.Decision{Closes: []topology.GenerationID{id(a, 2)}, Next: []topology.Generation{gen(a, 3)}}
	joint := topology.Decision{Closes: []topology.GenerationID{id(a, 3), id(b, 2)}, Next: []topology.Generation{gen(whole, 4)}}
	for tail, want := range map[topology.Version][3]bool{ // whether each decision is skipped
		1: {false, true, true},
		2: {true, false, false},
		3: {true, true, false},
		4: {true, true, true},
	} {
		store := versions{n.store, tail}
		fresh := replayFilter{}
		for i, d := range []topology.Decision{split, later, joint} {
			var closed topology.Version
			for _, c := range d.Closes {
				closed = max(closed, c.Version)
			}
			if got := fresh.skips(store, &d, closed); got != want[i] {
				t.Errorf("a tail of version %d: decision %d passed over: %v", tail, i, got)
			}
		}
	}
}

// versions is a store with one log that ends in a version.
type versions struct {
	Storage
	tail topology.Version
}

func (v versions) Logs() []topology.LogID { return []topology.LogID{testLog(0)} }
func (v versions) Info(topology.LogID) data.LogInfo {
	return data.LogInfo{Version: v.tail}
}

// P4: a log that two decisions fail to truncate ends up at the first one's end, because other replicas
// wrote the offsets in between.
func TestP4TwoFailedTruncations(t *testing.T) {
	c := newCluster(t, 3)
	b := c.brokers[2]
	l := b.log(testLog(0))
	for o := range topology.Offset(6) {
		l.batches = append(l.batches, memBatch{base: o, next: o + 1, version: 1, bytes: testBatch("old", 1)})
	}
	b.cutFails[testLog(0)] = true
	end := func(v topology.Version, to topology.Offset) topology.Decision {
		g := c.generation(v+1, 0)
		return topology.Decision{
			Closes: []topology.GenerationID{{Start: token.Min, Version: v}}, Next: []topology.Generation{g}, Tx: newTx(v),
			Ends: []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: to}},
		}
	}
	b.step(Applied{Decision: end(1, 2)})
	b.step(Applied{Decision: end(2, 4)})
	b.step(Opened{Gen: c.generation(3, 0), Begins: end(2, 4).Ends})
	for b.busy() {
	}
	if told, ok := note[LogsTruncated](b); ok { // O13: others would forget where the log ended
		t.Errorf("%v count as cut", told.Decisions)
	}
	delete(b.cutFails, testLog(0))
	c.tick(2 * time.Second)
	if told, _ := note[LogsTruncated](b); !slices.Equal(told.Decisions, []uuid.UUID{newTx(1), newTx(2)}) {
		t.Errorf("%v are told as cut, want both", told.Decisions)
	}
	for _, ch := range l.batches {
		if ch.base >= 2 {
			t.Fatalf("a chunk of version %d at %d was decided away and is still there", ch.version, ch.base)
		}
	}
}

// P4: decisions replayed at a start truncate the tails that a crash left, even many generations later,
// without examining all logs for each decision.
func TestP4ReplayedDecisions(t *testing.T) {
	nodes := startNodes(t, 1)
	n := nodes[0]
	for log, v := range []topology.Version{1, 40, 40} {
		var round []*data.Append
		for range 5 {
			round = append(round, &data.Append{Log: testLog(log), Version: v, Batch: testBatch("x", 1)})
		}
		n.store.Commit(round)
		if round[0].Err != nil {
			t.Fatal(round[0].Err)
		}
	}
	if err := n.local.layouts.persist(n.kv, []TopicLayout{{testTopic, testPartitions}}); err != nil {
		t.Fatal(err)
	}
	looks, fresh := 0, replayFilter{}
	for v := range topology.Version(100) {
		d := topology.Decision{Closes: []topology.GenerationID{{Start: token.Min, Version: v}}, Next: []topology.Generation{nodeGeneration(nodes, v+1, 0)}, Tx: newTx(v)}
		ends := []topology.Offset{5, 5, 5}
		switch {
		case v == 1:
			ends[0] = 3
		case v == 40:
			ends[1] = 4
		}
		for log, end := range ends {
			d.Ends = append(d.Ends, topology.LogEnd{Log: testLog(log), Layout: testPartitions, End: end})
		}
		if !fresh.skips(n.store, &d, v) {
			looks++
		}
		n.Apply(d)
	}
	n.Open(nodeGeneration(nodes, 101, 0), nil, time.Time{})
	eventually(t, "the generation opens", n.leads)
	for log, want := range []topology.Offset{3, 4, 5} {
		if end := n.store.Info(testLog(log)).End; end != want {
			t.Errorf("log %d ends at %d, not %d", log, end, want)
		}
	}
	if looks > 3 {
		t.Errorf("%d of 100 decisions were looked at", looks)
	}
}

// P4, P9: a replica missed records until retention deleted them, so its log starts above all that it
// ever stored. Replayed decisions truncate nothing, and the log takes appends.
func TestP4NoTruncationBelowTheStart(t *testing.T) {
	nodes := startNodes(t, 1)
	n := nodes[0]
	a := &data.Append{Log: testLog(0), Version: 1, Batch: testBatch("x", 1)}
	if n.store.Commit([]*data.Append{a}); a.Err != nil {
		t.Fatal(a.Err)
	}
	err := errors.Join(n.local.layouts.persist(n.kv, []TopicLayout{{testTopic, testPartitions}}), n.store.SetStart(testLog(0), 10))
	if err != nil {
		t.Fatal(err)
	}
	var ends []topology.LogEnd
	for i, end := range []topology.Offset{5, 10} {
		v := topology.Version(i + 1)
		ends = []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: end}}
		n.Apply(topology.Decision{Closes: []topology.GenerationID{{Start: token.Min, Version: v}}, Next: []topology.Generation{nodeGeneration(nodes, v+1, 0)}, Tx: newTx(v), Ends: ends})
	}
	n.Open(nodeGeneration(nodes, 3, 0), ends, time.Time{})
	eventually(t, "it leads", n.leads)
	if base := n.mustWrite(t, 3, 0); base != 10 {
		t.Errorf("base %d", base)
	}
}

func newTx(v topology.Version) (tx [16]byte) {
	tx[0], tx[15] = 7, byte(v)
	return tx
}

// shorten removes bytes from the end of a log's last file.
func (n *node) shorten(log topology.LogID, by int64) {
	n.t.Helper()
	name := ""
	for _, f := range n.fs.Files() {
		if strings.HasPrefix(f, "/data/logs/"+log.String()+"/") && strings.HasSuffix(f, ".log") {
			name = f
		}
	}
	f, err := n.fs.Open(name, os.O_RDWR)
	if err != nil {
		n.t.Fatal(err)
	}
	size, err := f.Size()
	if err := errors.Join(err, f.Truncate(size-by), f.Sync(), f.Close()); err != nil {
		n.t.Fatal(err)
	}
}

// F21: a single broker whose log has lost its tail continues after the lost offsets.
func TestF21SingleNodeWithADamagedTail(t *testing.T) {
	n := startNodes(t, 1)[0]
	g1 := nodeGeneration([]*node{n}, 1, 0)
	n.Open(g1, nil, time.Time{})
	eventually(t, "it leads", n.leads)
	for range 10 {
		n.mustWrite(t, 1, 0)
	}
	n.stop()
	n.shorten(testLog(0), 100)
	n.start(0)
	t.Cleanup(n.stop)
	n.Open(g1, nil, time.Time{})
	b := topology.Ballot{Round: 1}
	n.Seal(g1, b)
	s := <-n.sealed
	if s.Err != nil || len(s.States) != 1 || s.States[0].End != 10 {
		t.Fatalf("%+v", s)
	}
	g2 := nodeGeneration([]*node{n}, 2, 0)
	d := topology.Decision{Closes: []topology.GenerationID{g1.ID()}, Next: []topology.Generation{g2}, Tx: newTx(1), Ends: []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: 10}}}
	n.Apply(d)
	n.Open(g2, d.Ends, time.Time{})
	eventually(t, "it leads again", n.leads)
	if base := n.mustWrite(t, 2, 0); base != 10 {
		t.Errorf("base %d", base)
	}
}

// F21, P4: a replica with a damaged tail leads from the decided end, which is below its former end.
func TestF21LeadsWithADamagedTail(t *testing.T) {
	nodes := startNodes(t, 3)
	g1 := nodeGeneration(nodes, 1, 0)
	cut := dial(nodes[0], nodes[1])
	for _, n := range nodes {
		n.Open(g1, nil, time.Time{})
	}
	eventually(t, "it leads", nodes[0].leads)
	for range 5 {
		nodes[0].mustWrite(t, 1, 0)
	}
	cut()
	n := nodes[1]
	for range 5 { // not acknowledged
		round := []*data.Append{{Log: testLog(0), Version: 1, Batch: testBatch("x", 1)}}
		if n.store.Commit(round); round[0].Err != nil {
			t.Fatal(round[0].Err)
		}
	}
	n.stop()
	n.shorten(testLog(0), 100)
	n.start(1)
	t.Cleanup(n.stop)
	at := n.store.Gaps(testLog(0), 10)[0].From
	g2 := nodeGeneration(nodes, 2, 1)
	d := topology.Decision{Closes: []topology.GenerationID{g1.ID()}, Next: []topology.Generation{g2}, Tx: newTx(1), Ends: []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: at}}}
	for _, n := range nodes[1:] {
		n.Apply(d)
		n.Open(g2, d.Ends, time.Time{})
	}
	t.Cleanup(dial(nodes[1], nodes[2]))
	eventually(t, "it leads again", n.leads)
	if base := n.mustWrite(t, 2, 0); base != at {
		t.Errorf("base %d", base)
	}
}

// P4: a replica with a new disk stored one record above a gap, which was then truncated. Its log ends
// in the gap, and replayed decisions with lower ends truncate nothing.
func TestP4NoTruncationInsideAGap(t *testing.T) {
	fs := memfs.New(1, 16<<20)
	store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 64 << 10, ReserveBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	log := topology.LogID{Topic: topology.TopicsTopic.ID}
	var b recordbatch.Builder
	b.Reset(1)
	b.Append(&recordbatch.Record{Timestamp: 1, Value: []byte("x")})
	batch := b.Seal(nil)
	recordbatch.SetPosition(batch, 5, 3)
	a := &data.Append{Log: log, Version: 3, Batch: batch, Placed: true, Base: 5}
	store.Commit([]*data.Append{a})
	if a.Err != nil {
		t.Fatal(a.Err)
	}
	store.SetHighWatermark(log, 5)
	if err := store.Truncate(log, 5); err != nil {
		t.Fatal(err)
	}
	local := &localLogs{cfg: &Config{Store: store}}
	for closed := range topology.Version(3) {
		if err := local.truncateLog(log, closed, topology.Offset(closed)); err != nil {
			t.Errorf("the end of version %d: %v", closed, err)
		}
	}
	if end := store.Info(log).End; end != 5 {
		t.Errorf("the log ends at %d, want 5", end)
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}
