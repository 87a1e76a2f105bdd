package replication

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/topology"
)

// O19: a write that finds the leader's disk full waits for the handover instead of failing.
func TestO19WriteWaitsForTheHandOver(t *testing.T) {
	nodes, g := startLed(t)
	leader := nodes[0]
	leader.mustWrite(t, 1, 0)
	leader.fs.SetForeign(leader.store.Room().Free)
	eventually(t, "the disk is full", func() bool { return leader.store.Admit(1) != nil })
	leader.Runner.mu.Lock()
	leader.core.gens[g.ID()].opened = leader.cfg.Now().Add(time.Hour) // the wait does not expire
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
	if now = now.Add(blockedMost); s.failing() == nil {
		t.Error("the disk counts as writable before catch-up has tried it again")
	}
	if now = now.Add(writableAfter); s.failing() != nil {
		t.Error("the disk stays unwritable")
	}
}
