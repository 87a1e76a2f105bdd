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
		r := New(Config{
			FailureTimeout: time.Second,
			Calls:          call.NewSet(0, nil),
			Probe: func() error {
				<-diskResponds
				return nil
			},
			DiskWait: func() time.Duration { return 0 },
			Pairs:    func() []Pair { return []Pair{{1, 2}} },
			Reports:  func(topology.Ordinal) bool { return false },
			OnChange: func(Assessment) {},
		})
		r.PeerUp(topology.BrokerInfo{Ordinal: 1})
		r.PeerUp(topology.BrokerInfo{Ordinal: 2})
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = r.Run(t.Context()) })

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
