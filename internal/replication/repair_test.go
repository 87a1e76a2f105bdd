package replication

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// P6, P9: a replica with a new disk fetches a log from its current start.
func TestP9RepairFromTheStart(t *testing.T) {
	t.Run("of several chunks", func(t *testing.T) { repairFromTheStart(t, 3) })
	t.Run("in the midst of the last chunk", func(t *testing.T) { repairFromTheStart(t, 2) })
}

func repairFromTheStart(t *testing.T, batches int) {
	end := topology.Offset(4 * batches)
	nodes := startNodes(t, 3)
	connectNodes(t, nodes)
	g1 := nodeGeneration(nodes, 1, 0)
	for _, n := range nodes[:2] {
		n.Open(g1, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	for range batches { // the log will start inside a batch
		round := []*data.Append{{Log: testLog(0), Batch: testBatch("x", 4)}}
		if nodes[0].Append(t.Context(), g1.ID(), round, nil); round[0].Err != nil {
			t.Fatal(round[0].Err)
		}
	}
	for _, n := range nodes[:2] {
		eventually(t, "all is there", func() bool { return n.store.Info(testLog(0)).HighWatermark == end })
		if err := n.store.SetStart(testLog(0), 5); err != nil {
			t.Fatal(err)
		}
	}
	g2 := nodeGeneration(nodes, 2, 0)
	d := topology.Decision{
		Closes: []topology.GenerationID{g1.ID()}, Next: []topology.Generation{g2}, Tx: newTx(1),
		Ends: []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, Start: 5, End: end}},
	}
	for _, n := range nodes {
		n.Apply(d)
		n.Open(g2, d.Ends, time.Time{})
	}
	eventually(t, "what is kept is there again", func() bool {
		nodes[2].repair.requestScan()
		info := nodes[2].store.Info(testLog(0))
		return info.Start == 5 && info.End == end && len(nodes[2].store.Gaps(testLog(0), end)) == 0
	})
}

// P6, P2: internal logs do not wait for the throttled repair of a user log.
func TestP6InternalLogsDoNotWait(t *testing.T) {
	nodes := startNodes(t, 3)
	t.Cleanup(dial(nodes[0], nodes[1]))
	slow := nodes[2]
	slow.stop()
	slow.repairRate = 1 // a second for each byte
	slow.start(2)
	t.Cleanup(slow.stop)
	gens := []topology.Generation{nodeGeneration(nodes, 1, 0), nodeGeneration(nodes, 2, 0), nodeGeneration(nodes, 3, 0)}
	for _, n := range nodes[:2] {
		n.Open(gens[0], nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	for range 10 {
		nodes[0].mustWrite(t, 1, 0)
		nodes[0].mustWrite(t, 1, 1)
	}
	ends := []topology.LogEnd{
		{Log: testLog(0), Layout: testPartitions, End: 10}, {Log: testLog(1), Layout: testPartitions, End: 10},
	}
	follow := func(i int) {
		d := topology.Decision{Closes: []topology.GenerationID{gens[i-1].ID()}, Next: gens[i : i+1], Tx: newTx(topology.Version(i)), Ends: ends}
		for _, n := range nodes {
			n.Apply(d)
			n.Open(gens[i], ends, time.Time{})
		}
	}
	follow(1)
	eventually(t, "a log of a user is under way", func() bool { return slow.store.Info(testLog(0)).End+slow.store.Info(testLog(1)).End > 0 })

	positions := testLog(0).Positions()
	for _, n := range nodes[:2] {
		if err := n.store.FillFrom(positions, [][]byte{testBatch("x", 1)}, topology.Compaction{}, false); err != nil {
			t.Fatal(err)
		}
		n.store.SetHighWatermark(positions, 1)
	}
	ends = append(ends, topology.LogEnd{Log: positions, Layout: testPartitions, End: 1})
	follow(2)
	eventually(t, "the positions are there", func() bool { return slow.store.Info(positions).End == 1 })
	eventually(t, "groups can be served", func() bool { return slow.Status()[0].HasInternalLogs })
	if slow.CatchUpProgress() == 0 {
		t.Error("the copy was not reported as progress")
	}
	if len(slow.store.Gaps(testLog(0), 10))+len(slow.store.Gaps(testLog(1), 10)) == 0 {
		t.Error("the logs of users are whole too, so nothing was slow")
	}
}

// P6: with thousands of internal logs, repair scans once for each generation and not once for each
// log.
func TestP6ManyInternalLogs(t *testing.T) {
	nodes := startNodes(t, 3)
	var ends []topology.LogEnd
	const many = 100
	for i := range many {
		log := topology.LogID{Topic: uuid.NewSHA1(uuid.Nil, []byte{byte(i)})}
		ends = append(ends, topology.LogEnd{Log: log, Layout: testPartitions, End: 1})
		if err := nodes[1].store.FillFrom(log, [][]byte{testBatch("x", 1)}, topology.Compaction{}, false); err != nil {
			t.Fatal(err)
		}
	}
	n := nodes[0]
	n.Open(nodeGeneration(nodes, 2, 0), ends, time.Time{})
	eventually(t, "all is here", func() bool { return len(n.Status()) > 0 && n.Status()[0].HasInternalLogs })
	n.mu.Lock()
	looks := n.scans
	n.mu.Unlock()
	if looks > many/2 {
		t.Errorf("all logs were looked at %d times for %d that were missing", looks, many)
	}
}

// P6: records that one source has supplied are not requested from the next.
func TestP6NothingIsFetchedTwice(t *testing.T) {
	nodes := startNodes(t, 3)
	log := testLog(0)
	for i, n := range nodes[1:] {
		for at := range 5 * (i + 1) {
			a := &data.Append{Log: log, Version: 1, Batch: testBatch("x", 1), Placed: true, Base: topology.Offset(at)}
			if n.store.Commit([]*data.Append{a}); a.Err != nil {
				t.Fatal(a.Err)
			}
		}
	}
	nodes[0].Open(nodeGeneration(nodes, 2, 0), []topology.LogEnd{{Log: log, Layout: testPartitions, End: 10}}, time.Time{})
	eventually(t, "all is here", func() bool { return len(nodes[0].store.Gaps(log, 10)) == 0 })
	if from := nodes[2].readFrom.Load(); from != 5 {
		t.Errorf("the second one was asked for the records from %d on, and only those from 5 on were missing", from)
	}
}

// scannedStore calls a function whenever its gaps are read.
type scannedStore struct {
	*data.Store
	look func()
}

func (s *scannedStore) Gaps(log topology.LogID, to topology.Offset) []data.OffsetRange {
	s.look()
	return s.Store.Gaps(log, to)
}

// P2: a scan that began before a generation opened, and ends after a later scan, does not overwrite
// that scan's result.
func TestP2OutdatedScanIsIgnored(t *testing.T) {
	n := startNodes(t, 1)[0]
	began, goOn := make(chan struct{}), make(chan struct{})
	var looks atomic.Int64
	cfg := n.cfg
	cfg.Store = &scannedStore{n.store, func() {
		if looks.Add(1) == 1 {
			close(began)
			<-goOn
		}
	}}
	r, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	open := func(start, end token.Token) topology.GenerationID {
		g := nodeGeneration(n.nodes, 2, 0)
		g.Start, g.End = start, end
		r.mu.Lock()
		defer r.mu.Unlock()
		r.core.gens.add(g, []topology.LogEnd{{Log: testLog(0), Layout: testPartitions, End: 10}})
		return g.ID()
	}
	open(token.Min, 0)
	var late sync.WaitGroup
	late.Go(func() { r.repair.scan() })
	<-began
	id := open(0, token.Min)
	r.repair.scan()
	close(goOn)
	late.Wait()
	if !r.repair.lastScan().complete[id] {
		t.Error("the generation counts as one that was not looked at")
	}
}

// T3, P6: a new broker may lead a range before it knows the topics. Its groups wait for the repair.
func TestP6RepairBeginsWhenTheTopicIsKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 3)
		n := nodes[0]
		n.knows.Store(-1)
		log := topology.LogID{Topic: topology.PositionsTopic(testTopic)}
		n.Open(nodeGeneration(nodes, 2, 0), []topology.LogEnd{{Log: log, Layout: testPartitions, End: 5}}, time.Time{})
		time.Sleep(2 * unknownTopicPause)
		if n.streamed.Load() > 0 {
			t.Fatal("a log of an unknown topic was fetched")
		}
		n.knows.Store(0)
		time.Sleep(2 * unknownTopicPause)
		if n.streamed.Load() == 0 {
			t.Error("the repair waits for the periodic scan")
		}
	})
}
