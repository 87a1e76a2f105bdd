//go:build integration

package sim

import (
	"bytes"
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

var ageCycles = flag.Int("age-cycles", 0, "run TestO13StateLevelsOff for so many cycles, with the default length of the history")

// stateSize is the size of the keys and values in a local database.
type stateSize struct{ keys, bytes int }

func peak(sizes []stateSize) (highest stateSize) {
	for _, size := range sizes {
		highest.keys = max(highest.keys, size.keys)
		highest.bytes = max(highest.bytes, size.bytes)
	}
	return highest
}

// stateSize leaves out the records of disks, of which each replaced disk adds one for good (O12).
func (b *broker) stateSize() (size stateSize) {
	err := b.disk.kv.Scan(nil, func(key, value []byte) error {
		if !bytes.HasPrefix(key, []byte("g/disk/")) {
			size.keys++
			size.bytes += len(key) + len(value)
		}
		return nil
	})
	b.s.expect(err == nil, "scan: %v", err)
	return size
}

// scaleAndRestart changes N, restarts each broker, and writes to each partition.
func (s *Sim) scaleAndRestart(n int) {
	s.resize(n)
	s.ring(3 * time.Minute)
	s.awaitLeft(time.Minute)
	for _, b := range s.brokers[:n] {
		b.crash(false)
		b.start()
		s.wait(time.Second)
		s.ring(3 * time.Minute)
	}
	partitions := s.topics[0].partitions
	for p := range partitions {
		s.write(token.At(partitions, p), 10*time.Second)
	}
}

// O13: restarts and scaling do not make a broker's database grow. Broker 4 leaves early, which must
// not stop the pruning, and returns at the end from the middle of a history that is folded by then.
func TestO13StateLevelsOff(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	cfg := Config{Most: 5, Partitions: []int{12}, Window: 16 << 20, SegmentBytes: 1 << 20, History: 1}
	cycles := 16 // the size reaches its level in about the fifth, and then varies by a third
	if *ageCycles > 0 {
		cfg.History = 0
		cycles = *ageCycles
	}
	script(t, 1, cfg, func(s *Sim) {
		s.ready()
		s.scaleAndRestart(5)
		var sizes []stateSize
		for cycle := range cycles {
			s.scaleAndRestart(4)
			s.scaleAndRestart(3)
			s.wait(4 * time.Second) // pruning advances once a second, and only while no range changes
			size := s.brokers[0].stateSize()
			sizes = append(sizes, size)
			t.Logf("cycle %d: %d generations so far; broker 0 stores %d keys and %d bytes", cycle+1, len(s.check.gens), size.keys, size.bytes)
		}
		// Steady growth would double the size from the middle to the end. Peaks are compared, because
		// the order of a cycle's decisions determines how far they fold.
		middle := peak(sizes[:cycles/2])
		last := peak(sizes[cycles/2:])
		s.expect(last.keys <= middle.keys*5/4 && last.bytes <= middle.bytes*5/4, "the database keeps growing: %v", sizes)
		s.scaleAndRestart(5)
	})
}

// O13: a broker that restarts as soon as a peer has left still prunes the decisions that name that peer.
func TestO13PruningSurvivesARestart(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	script(t, 1, Config{Most: 4, Partitions: []int{12}, History: 1}, func(s *Sim) {
		s.ready()
		s.scaleAndRestart(4)
		s.resize(3)
		b := s.brokers[0]
		s.awaitLeft(3 * time.Minute)
		b.crash(false)
		b.start()
		s.scaleAndRestart(3)
		s.until("only the latest decisions have ends", 10*time.Second, func() bool {
			return !slices.ContainsFunc(b.owner.machine.Decisions(), func(d *topology.Decision) bool {
				_, namesRemoved := d.Next[0].Replica(3)
				return namesRemoved && len(d.Ends) > 0
			})
		})
	})
}
