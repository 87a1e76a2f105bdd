package health

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// F22: an idle broker notices that its disk hangs, also if its peers run a release without vitals.
func TestF22HungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		diskResponds := make(chan struct{})
		r := runAmongOldReleases(t, func() { <-diskResponds })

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

// O22: the first broker of a rolling upgrade cannot know whether its peers are as slow as it is.
func TestO22SlownessIsNotComparedWithOldReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 200 * time.Millisecond
		r := runAmongOldReleases(t, func() { time.Sleep(delay) })
		for range 50 {
			r.Pinged(1, delay)
			r.Pinged(2, delay)
			time.Sleep(delay)
			if a := r.Assessment(); a.Unfit || len(a.Impaired) > 0 {
				t.Fatalf("it concludes %+v", a)
			}
		}
	})
}

// runAmongOldReleases runs broker 0 until the test ends. Its peers send no vitals.
func runAmongOldReleases(t *testing.T, probe func()) *Runner {
	r := New(Config{
		FailureTimeout: time.Second,
		Calls:          call.NewSet(0, nil),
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
