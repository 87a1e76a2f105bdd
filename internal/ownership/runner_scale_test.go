package ownership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// O9, O10: runners split and join ranges for a new N, and report which brokers are released.
func TestRunnersScale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClub(t, 4)
		defer c.stopAll()
		for i := range 4 {
			c.await(i, token.OfOrdinal(i))
		}
		resize := func(n int, epoch int64) {
			for _, r := range c.runners {
				r.Resize(n, epoch)
			}
		}
		ranges := func(n int) {
			t.Helper()
			for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
				if len(c.runners[0].Routes()) == n {
					return
				}
				if time.Since(began) > 10*time.Second {
					t.Fatalf("%d ranges, want %d: %+v", len(c.runners[0].Routes()), n, c.runners[0].Ranges())
				}
			}
		}
		resize(3, 2)
		ranges(3)
		c.await(0, token.OfOrdinal(3)) // which is in the range of 0 now
		for began := time.Now(); !c.runners[3].Released(); time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > 10*time.Second {
				t.Fatal("the leaver is not released")
			}
		}
		if c.runners[0].Released() || c.runners[0].Self().Size != 3 {
			t.Fatal("one that stays is released")
		}
		if got := c.runners[1].Holders(token.Range{Start: token.OfOrdinal(3), End: token.OfOrdinal(1)}); len(got) != 4 {
			t.Fatalf("holders %v", got)
		}
		resize(4, 3)
		ranges(len(placement.New(make(placement.Zones, 4)).Ranges))
		c.await(3, token.OfOrdinal(3))
	})
}

// O17: an operator names the lost disks. An invalid request is rejected with the reason.
func TestRunnerRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClub(t, 3)
		defer c.stopAll()
		c.await(0, token.OfOrdinal(0))
		time.Sleep(time.Second)
		lost := topology.Recover{Lost: []topology.Replica{lostDisk(1), lostDisk(2)}}
		if _, err := c.runners[0].Recover(t.Context(), lost); err == nil {
			t.Fatal("disks that are up were declared lost")
		}
		c.stop(1)
		c.stop(2)
		got, err := c.runners[0].Recover(t.Context(), lost)
		if err != nil || len(got.Ranges) != 3 {
			t.Fatalf("%+v, %v", got, err)
		}
		for i := range 3 {
			c.await(0, token.OfOrdinal(i))
			if c.runners[0].AllDisksLost(topology.Ordinal(i)) != (i > 0) {
				t.Errorf("whether the disk of broker %d is given up is told wrongly", i)
			}
		}
	})
}

// O17: a declaration that forces no decision reaches the other brokers, and survives their restart.
func TestO17DeclarationIsGossiped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClub(t, 3)
		defer c.stopAll()
		c.await(0, token.OfOrdinal(0))
		time.Sleep(time.Second)
		c.stop(2)
		time.Sleep(time.Minute)
		if _, err := c.runners[0].Recover(t.Context(), topology.Recover{Lost: []topology.Replica{lostDisk(2)}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if !c.runners[0].AllDisksLost(2) || !c.runners[1].AllDisksLost(2) {
			t.Error("a broker still waits for the lost disk")
		}
		c.stop(0)
		c.stop(1)
		c.boot(1, 2)
		synctest.Wait()
		if !c.runners[1].AllDisksLost(2) {
			t.Error("the declaration was not persisted")
		}
	})
}
