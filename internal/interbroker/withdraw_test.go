package interbroker

import "testing"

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
