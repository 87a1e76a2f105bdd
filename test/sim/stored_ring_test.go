//go:build integration

package sim

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
)

var storedRing = Config{Brokers: 5, StoredRing: true, Partitions: []int{12}}

// R5: the records of five ranges move with them, and the stored history is merged (O13).
func TestStoredRingIsPlacedAgain(t *testing.T) {
	t.Parallel()
	cfg := storedRing
	cfg.History = 1
	script(t, 1, cfg, func(s *Sim) {
		s.ready()
		first := s.brokers[0]
		s.expect(len(first.owner.machine.Routes()) == 5, "the cluster does not start with five ranges")
		for p := range 12 {
			s.write(token.At(12, p), 10*time.Second)
		}
		s.ring(2 * time.Minute)
		s.until("a broker prunes its history", time.Minute, func() bool {
			return slices.ContainsFunc(first.owner.machine.Decisions(), func(d *topology.Decision) bool { return d.Pruned })
		})
	})
}

// TestStoredRingSeeds makes that move under all faults, also into zones and while the cluster scales.
func TestStoredRingSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	zoned := storedRing
	zoned.Most = 6
	zoned.Zones = 3
	t.Run("fixed size", func(t *testing.T) { runSeeds(t, 4, storedRing) })
	t.Run("zones", func(t *testing.T) { runSeeds(t, 2, zoned) })
}

// loadStoredRing gives the first five brokers a golden database of package ownership, and the disk ids
// that it names.
func (s *Sim) loadStoredRing() {
	text, err := os.ReadFile("../../internal/ownership/testdata/stored/ring-of-five.txt")
	s.expect(err == nil, "%v", err)
	for _, b := range s.brokers[:5] {
		err := b.disk.kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) {
			for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n")[1:] {
				var key, value string
				_, err := fmt.Sscanf(line, "%q %q", &key, &value)
				s.expect(err == nil, "%v", err)
				put([]byte(key), []byte(value))
			}
		})
		s.expect(err == nil, "%v", err)
	}
	st, err := ownership.Load(s.brokers[0].disk.kv)
	s.expect(err == nil, "%v", err)
	for _, g := range st.Decisions[0].Next {
		err := s.brokers[g.Leader].disk.setIdentity(identity{Disk: g.Replicas[0].Disk, Start: 10})
		s.expect(err == nil, "%v", err)
	}
	for _, d := range st.Decisions {
		s.check.decided(s.brokers[0], d)
	}
}
