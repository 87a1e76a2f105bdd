package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// O17: the only surviving replica was down during the last decisions, and their ends were lost with
// the other two disks. A fourth broker knows the decisions. Either may get the operator's request.
func TestO17SurvivorMissedDecisions(t *testing.T) {
	t.Parallel()
	for _, missed := range []int{1, 3} {
		for _, askSurvivor := range []bool{true, false} {
			t.Run(fmt.Sprintf("missed=%d,askSurvivor=%v", missed, askSurvivor), func(t *testing.T) {
				scale(t, 4, 4, func(s *Sim) { recoverOutdatedSurvivor(s, missed, askSurvivor) })
			})
		}
	}
}

func recoverOutdatedSurvivor(s *Sim, missed int, askSurvivor bool) {
	at := s.natural(2)
	log, _ := s.logAt(at)
	kept := s.write(at, 10*time.Second)
	s.wait(time.Second)
	g := s.latest(at)
	survivor := s.brokers[g.Leader]
	asked := s.brokers[slices.IndexFunc(s.brokers, func(b *broker) bool { _, replica := g.Replica(b.ordinal); return !replica })]
	if askSurvivor {
		asked = survivor
	}
	survivor.crash(false)
	s.takenOver(at, survivor)
	for range missed - 1 {
		was := s.latest(at)
		s.brokers[was.Leader].crash(false)
		s.brokers[was.Leader].start()
		s.until("the range is reopened", 10*time.Second, func() bool { return s.latest(at).Version > was.Version && s.leaderOf(at) != nil })
	}
	last := s.write(at, 10*time.Second)
	s.wait(time.Second)

	req := topology.Recover{Margin: 10}
	for _, r := range s.latest(at).Replicas {
		if r.Ordinal != survivor.ordinal {
			req.Lost = append(req.Lost, r)
			s.brokers[r.Ordinal].loseDisk()
		}
	}
	s.endsLost = true
	survivor.start()
	s.wait(5 * time.Second)
	for _, b := range s.brokers {
		if b.up {
			for p := range topology.Partition(s.topics[0].partitions) {
				id := topology.LogID{Topic: log.Topic, Partition: p}
				if end := b.store.Info(id).End; end > 0 && !slices.ContainsFunc(req.Heard, func(e topology.LogEnd) bool { return e.Log == id }) {
					req.Heard = append(req.Heard, topology.LogEnd{Log: id, Layout: topology.Layout(s.topics[0].partitions), End: end})
				}
			}
		}
	}
	asked.owner.ask(asked.ordinal, req, func(any) {})
	s.until("the range is closed by force", 20*time.Second, func() bool { return s.latest(at).Reason == "recover" })
	s.expect(survivor.store.Info(log).End > kept, "the survivor truncated an acknowledged record")
	for _, r := range req.Lost {
		s.brokers[r.Ordinal].start()
	}
	next := s.write(at, 20*time.Second)
	s.expect(next > last && next >= kept+req.Margin, "offset %d follows %d and the lost %d", next, kept, last)
}
