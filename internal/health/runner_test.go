package health

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// F22: an idle broker notices that its disk hangs.
func TestF22HungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		diskResponds := make(chan struct{})
		r := runAmongHealthyPeers(t, func() { <-diskResponds })

		time.Sleep(4 * time.Second)
		if err := r.CheckServing(); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("with a hung disk, CheckServing = %v", err)
		}
		close(diskResponds)
		time.Sleep(time.Second)
		if err := r.CheckServing(); err != nil {
			t.Errorf("after the disk has responded, CheckServing = %v", err)
		}
	})
}

// runAmongHealthyPeers runs broker 0 until the test ends.
func runAmongHealthyPeers(t *testing.T, probe func()) *Runner {
	r := New(Config{
		FailureTimeout: time.Second,
		Calls:          call.NewSet(0, healthyPeers{}),
		Probe: func() error {
			probe()
			return nil
		},
		DiskWait: func() time.Duration { return 0 },
		Ranges:   func() ([]Pair, int) { return []Pair{{1, 2}}, 1 },
		OnChange: func(Assessment) {},
	})
	r.PeerUp(topology.BrokerInfo{Ordinal: 1})
	r.PeerUp(topology.BrokerInfo{Ordinal: 2})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = r.Run(t.Context()) })
	return r
}

// healthyPeers responds to every exchange with vitals that show no stall.
type healthyPeers struct{}

func (healthyPeers) Call(context.Context, topology.Ordinal, string, []byte) ([]byte, error) {
	return []byte("{}"), nil
}
