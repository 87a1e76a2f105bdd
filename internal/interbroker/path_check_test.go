package interbroker

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestO23EndOfACommonFaultBreaksNoPath(t *testing.T) {
	for timeouts := range time.Duration(6) {
		inBubble(t, func(t *testing.T) {
			w := newBubbleWorld(t, 3)
			a := w.startAll(setup{})[0]
			w.faults.memory.LimitPackets(w.hosts[0], w.hosts[1], 8950)
			w.faults.memory.LimitPackets(w.hosts[0], w.hosts[2], 8950)
			a.peers.remote(1).requestPathCheck()
			time.Sleep(timeouts * w.cfg.FailureTimeout)

			w.faults.memory.Heal()
			time.Sleep(2 * w.cfg.FailureTimeout)
			if a.log.count("peer is down") > 0 {
				t.Errorf("a fault of %d failure timeouts disconnected a peer: %v", timeouts, a.events.all())
			}
		})
	}
}

func TestO23RelayedPeerKeepsItsOrdinal(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 3)
		a := w.startAll(setup{before: echoAll})[0]
		w.faults.memory.Cut(w.hosts[0], w.hosts[1])
		time.Sleep(5 * w.cfg.FailureTimeout)
		a.expectRelayed(t)

		second := topology.BrokerInfo{Ordinal: 1, Disk: uuid.New(), Run: uuid.New()}
		no := a.peers.checkIncarnation(second)
		if no == nil || no.reason != reasonTwice {
			t.Errorf("the rejection of a second broker 1 is %v, want %s", no, reasonTwice)
		}
	})
}
