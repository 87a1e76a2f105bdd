package replication

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// P4: a tail that could not be cut by one decision and then not by the next one either is cut to where the first ended it:
// what lies between the two ends was written by others.
func TestP4TwoCutsThatFail(t *testing.T) {
	c := newCluster(t, 3)
	b := c.brokers[2]
	l := b.log(testLog(0))
	for o := range topology.Offset(6) {
		l.chunks = append(l.chunks, memChunk{base: o, next: o + 1, version: 1, bytes: testBatch("old", 1)})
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
	if told, ok := note[LogsCut](b); ok { // O13: others would forget where the log ended
		t.Errorf("%v count as cut", told.Decisions)
	}
	delete(b.cutFails, testLog(0))
	c.tick(2 * time.Second)
	if told, _ := note[LogsCut](b); !slices.Equal(told.Decisions, []uuid.UUID{newTx(1), newTx(2)}) {
		t.Errorf("%v are told as cut, want both", told.Decisions)
	}
	for _, ch := range l.chunks {
		if ch.base >= 2 {
			t.Fatalf("a chunk of version %d at %d was decided away and is still there", ch.version, ch.base)
		}
	}
}

// P4: decisions that come again at a start cut what a crash has left, also many generations later, and do not look at all
// logs for each of them.
func TestP4DecisionsComeAgain(t *testing.T) {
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
	if err := n.layouts.persist(n.kv, []TopicLayout{{testTopic, testPartitions}}); err != nil {
		t.Fatal(err)
	}
	looks, fresh := 0, again{}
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
		if !fresh.nothing(n.store, &d, v) {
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

// P4, P9: a replica missed what others wrote until retention had removed that, so its log begins above all that it ever held. When the
// decisions from before come again after a restart there is nothing to cut, and the log takes appends.
func TestP4NothingIsCutBelowTheStart(t *testing.T) {
	nodes := startNodes(t, 1)
	n := nodes[0]
	a := &data.Append{Log: testLog(0), Version: 1, Batch: testBatch("x", 1)}
	if n.store.Commit([]*data.Append{a}); a.Err != nil {
		t.Fatal(a.Err)
	}
	err := errors.Join(n.layouts.persist(n.kv, []TopicLayout{{testTopic, testPartitions}}), n.store.SetStart(testLog(0), 10))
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

// shorten takes the last bytes off the last file of a log.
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

// F21: a broker alone whose log is shorter than it was goes on behind what is lost.
func TestF21AloneWithADamagedTail(t *testing.T) {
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

// F21, P4: a replica whose tail is damaged leads on from where others ended the log, below where its own ended.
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
