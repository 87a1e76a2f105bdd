package replication

import (
	"errors"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// O19: a write that finds the leader's disk full waits for the handover instead of failing.
func TestO19WriteWaitsForTheHandOver(t *testing.T) {
	nodes, g := startLed(t)
	leader := nodes[0]
	leader.mustStore(t)
	leader.fs.SetForeign(leader.store.DiskUsage().Free)
	eventually(t, "the disk is full", func() bool { return leader.store.Admit(1) != nil })
	leader.Runner.mu.Lock()
	leader.core.gens.byID[g.ID()].opened = leader.cfg.Now().Add(time.Hour) // the wait does not expire
	leader.Runner.mu.Unlock()
	result := make(chan error, 1)
	go func() { result <- leader.write(t, 1, 0)[0].Err }()
	eventually(t, "ownership is told", leader.unwritable.Load)
	leader.Seal(g, topology.Ballot{Round: 1, Ordinal: 1})
	if err := <-result; !errors.Is(err, topology.ErrGenerationClosed) {
		t.Errorf("write = %v, want it passed on to the next generation", err)
	}
}

func TestO19IOErrorsMakeAFollowerUnwritable(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.EROFS} {
		nodes, _ := startLed(t)
		if errno == syscall.EROFS { // the log exists already
			nodes[0].mustWrite(t, 1, 0)
			eventually(t, "it is replicated", func() bool { return nodes[2].store.Info(testLog(0)).End == 1 })
		}
		nodes[2].fs.Fail(func(memfs.Op) error { return errno })
		nodes[0].mustWrite(t, 1, 0)
		eventually(t, "ownership is told", nodes[2].unwritable.Load)
		nodes[2].fs.Fail(nil)
	}
}

func TestDiskIsWritableAfterAQuietPeriod(t *testing.T) {
	now := time.Now()
	s := &watchedStore{now: func() time.Time { return now }}
	if _ = s.observe(topology.ErrUnknownTopic); s.failing() != nil {
		t.Error("an error that is not the disk's counts as a failure")
	}
	_ = s.observe(topology.ErrDiskFull)
	if now = now.Add(maxFailurePause); s.failing() == nil {
		t.Error("the disk counts as writable before catch-up has tried it again")
	}
	if now = now.Add(writableAfter); s.failing() != nil {
		t.Error("the disk stays unwritable")
	}
}

// P1: the followers commit without the leader's disk, even if it hangs while creating a segment.
func TestP1LeaderDiskHangs(t *testing.T) {
	nodes, _ := startLed(t)
	nodes[0].mustStore(t)
	// The leader serves a follower from disk if it takes it to be lagging. The follower's own store
	// does not show that.
	for i := range 2 {
		eventually(t, "the follower has confirmed the record", func() bool {
			f := nodes[0].Status()[0].Followers[i]
			return f.InSync && f.Lag == 0
		})
	}
	hangs, goOn := make(chan struct{}), make(chan struct{})
	hang, end := sync.OnceFunc(func() { close(hangs) }), sync.OnceFunc(func() { close(goOn) })
	defer end()
	nodes[0].hung.Store(true)
	nodes[0].fs.Fail(func(op memfs.Op) error {
		if op.Kind == memfs.OpCreate {
			hang()
			<-goOn
		}
		return nil
	})
	for _, n := range nodes[1:] {
		n.fs.Fail(func(memfs.Op) error {
			<-hangs // the others are slower than that
			return nil
		})
	}
	late := time.AfterFunc(15*time.Second, end) // else a Runner that waits for the disk would never give up
	defer late.Stop()
	if a := nodes[0].write(t, 1, 1)[0]; a.Err != nil {
		t.Errorf("two of three have it, and it is not acknowledged: %v; followers: %+v", a.Err, nodes[0].Status()[0].Followers)
	}
	if nodes[0].DiskWait() == 0 {
		t.Error("the hanging write is not reported")
	}
	select {
	case <-goOn:
		t.Error("the acknowledgement has waited for the disk of the leader")
	default:
	}
}

// P9: a failover does not wait for log starts to move, each of which is a database write.
func TestP9NoGenerationWaitsForStarts(t *testing.T) {
	nodes := startNodes(t, 3)
	n := nodes[2]
	writes, goOn := make(chan struct{}), make(chan struct{})
	write := sync.OnceFunc(func() { close(writes) })
	defer close(goOn)
	n.fs.Fail(func(op memfs.Op) error {
		if op.Kind == memfs.OpUpdate {
			write()
			<-goOn
		}
		return nil
	})
	n.mu.Lock()
	n.dispatch([]Effect{&Advance{Marks: []Mark{{Log: testLog(0), Start: 5, Begin: 10}}}})
	n.mu.Unlock()
	<-writes
	n.Open(nodeGeneration(nodes, 1, 0), nil, time.Time{})
	eventually(t, "the generation is open", func() bool { return len(n.Status()) == 1 })
}
