//go:build integration

package sim

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// startOperator declares the destroyed disks lost from time to time, also during faults (O17).
func (s *Sim) startOperator() {
	s.after(s.between(time.Second, 5*time.Second), func() {
		if s.calm && len(s.forced) > 0 {
			s.discardDrainedVolumes() // repair would otherwise wait for them to confirm a gap (P4)
		}
		asked := s.brokers[s.rng.IntN(s.size)]
		for _, disk := range s.destroyed {
			s.declare(asked, disk)
		}
		s.startOperator()
	})
}

func (s *Sim) discardDrainedVolumes() {
	for _, b := range s.brokers {
		if b.gone && b.disk.start > 0 {
			b.loseDisk()
		}
	}
}

// declare runs 'cluster recover' for one disk. Like the command, it does nothing unless every other
// member reports its log ends.
func (s *Sim) declare(asked *broker, disk topology.Replica) {
	if !asked.up || s.now < asked.pausedUntil {
		return
	}
	req := topology.Recover{Lost: []topology.Replica{disk}, Margin: simMargin}
	for _, b := range s.brokers[:asked.self().Size] {
		reachable := b == asked || asked.peers[b.ordinal].up
		if b.up && reachable {
			req.Heard = b.raiseEnds(req.Heard)
		} else if b.ordinal != disk.Ordinal {
			return
		}
	}
	asked.owner.ask(asked.ordinal, req, func(any) {})
}

// raiseEnds raises sorted ends to the highest offsets that the broker knows.
func (b *broker) raiseEnds(ends []topology.LogEnd) []topology.LogEnd {
	for _, log := range b.store.Logs() {
		i, found := topology.SearchEnds(ends, log)
		if !found {
			ends = slices.Insert(ends, i, topology.LogEnd{Log: log, Layout: topology.Layout(b.s.partitions(log.Topic))})
		}
		ends[i].End = max(ends[i].End, b.store.Info(log).End, b.store.HighWatermark(log))
	}
	return ends
}
