package interbroker

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestO22WithdrawnBrokerIsDownAndSaysWhy(t *testing.T) {
	w := newWorld(t, 2)
	a := w.start(0, setup{})
	b := w.start(1, setup{})
	w.together(a, b)

	a.Withdraw("its disk hangs")
	eventually(t, "down on both sides", func() bool { return !a.IsHostUp(1) && !b.IsHostUp(0) })
	eventually(t, "the peer knows why", func() bool { return b.WithdrawnPeers()[0] == "its disk hangs" })
	if b.IsHostStopped(0) || len(a.WithdrawnPeers()) > 0 {
		t.Error("the withdrawal is mistaken for another state")
	}

	a.Rejoin()
	w.together(a, b)
	if withdrawn := b.WithdrawnPeers(); len(withdrawn) > 0 {
		t.Errorf("after rejoining: %v", withdrawn)
	}
}

func TestO22RemovedBrokerIsReportedWhileWithdrawn(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const longAfter = 3 * leftPatience
		w := newBubbleWorld(t, 2)
		source := &shrinking{w.hosts, make(chan struct{})}
		members, end := follow(t, source)
		defer end()
		a := w.start(0, setup{disc: members})
		removed := w.start(1, setup{})
		w.together(a, removed)
		close(source.next)
		synctest.Wait()

		removed.Withdraw("its disk hangs")
		time.Sleep(longAfter * w.cfg.FailureTimeout)
		if got := a.WithdrawnPeers()[1]; got != "its disk hangs" {
			t.Errorf("the removed broker is reported with %q", got)
		}
		removed.stop()
		eventually(t, "the end of the report", func() bool { return len(a.WithdrawnPeers()) == 0 })
	})
}
