package health

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestOnlyTheWrongClockIsReported(t *testing.T) {
	for wrongBy, want := range map[time.Duration]string{
		0:                              "",
		-time.Second:                   "",
		-time.Hour:                     "its clock is 1h0m0s behind the other brokers'",
		8*time.Hour + 2*maxClockOffset: "its clock is 8h0m0s ahead of the other brokers'",
	} {
		synctest.Test(t, func(t *testing.T) {
			var clocks []*Clock
			askSlowly := func(_ context.Context, peer topology.Ordinal) (time.Time, error) {
				time.Sleep(2 * maxClockOffset)
				return clocks[peer].cfg.Now(), nil
			}
			for i, offset := range []time.Duration{wrongBy, 0, 0} {
				self := topology.Ordinal(i)
				clocks = append(clocks, NewClock(ClockConfig{
					Ask:   askSlowly,
					Now:   func() time.Time { return time.Now().Add(offset) },
					Peers: func() []topology.Ordinal { return []topology.Ordinal{(self + 1) % 3, (self + 2) % 3} },
				}))
			}
			var got [3]string
			for i, clock := range clocks {
				clock.compare(t.Context())
				for _, trouble := range clock.Troubles() {
					got[i] += trouble.What
				}
			}
			if got != [3]string{want} {
				t.Errorf("with a clock that is wrong by %v, the brokers report %q", wrongBy, got)
			}
		})
	}
}

func TestClockOffsetIsUnknownWithoutPeers(t *testing.T) {
	var peers []topology.Ordinal
	clock := NewClock(ClockConfig{
		Now:   time.Now,
		Ask:   func(context.Context, topology.Ordinal) (time.Time, error) { return time.Now(), nil },
		Peers: func() []topology.Ordinal { return peers },
	})
	for _, peers = range [][]topology.Ordinal{{1}, nil} {
		clock.compare(t.Context())
		if got := clock.offsetSeconds(); math.IsNaN(got) != (peers == nil) {
			t.Errorf("with the peers %v, the offset is %v", peers, got)
		}
	}
}
