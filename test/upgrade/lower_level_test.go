//go:build cluster

package upgrade

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// Nobody has run "cluster upgrade" since the last release replaced origin. The first upgraded broker
// raises the others to the base level, without a stop. They can use its features at once, and the
// cluster can still return to the last release, but not to origin.
func testRollingFromLevel8(t *testing.T, origin, last, current release) {
	useLevel9 := func(c *busyCluster) {
		wantLevel(c.t, c.Broker(0), int(topology.BaseLevel))
		c.workloads = append(c.workloads, startLevel9Load(c.t, c.Cluster))
	}
	for _, scenario := range []struct {
		name           string
		deadline       time.Duration
		upgradeBroker2 func(*busyCluster)
	}{
		{"Restart", duringRoll, func(c *busyCluster) {
			c.roll(current, 2)
			useLevel9(c)
		}},
		// The others take no level from a broker until it has joined their cluster.
		{"EmptyDisk", duringRoll, func(c *busyCluster) {
			c.Kill(2)
			c.Wipe(c.t, 2)
			c.startAs(current, 2)
			c.resume(2)
			useLevel9(c)
		}},
		// Broker 1 returns at level 8, to a cluster that has stored data of level 9.
		{"AbsentBroker", duringFullStop, func(c *busyCluster) {
			c.Stop(c.t, 1)
			c.Kill(2)
			c.startAs(current, 2)
			c.awaitWrites()
			useLevel9(c)
			wantStoredLevel(c.t, c.Dirs[1], origin.format)
			c.startAs(last, 1)
			c.resume(1)
		}},
	} {
		t.Run(scenario.name, func(t *testing.T) {
			t.Parallel()
			c := startBusyCluster(t, origin, 3, scenario.deadline)
			c.roll(last, 0, 1, 2)
			c.wantLevel(origin.format)

			scenario.upgradeBroker2(c)
			c.wantLevel(int(topology.BaseLevel))
			c.roll(last, 2)
			c.roll(current, 1, 0)

			checkLockedOut(t, c, origin)
			c.startAs(current, 2)
			c.resume(2)
			c.finish(current)
		})
	}
}

// A link raises no level, so the last release may be at level 8 on either end.
func testLinksAtLevel8(t *testing.T, origin, last, current release) {
	atLevel8 := func(t *testing.T) release {
		b := harness.Start(t, harness.Options{Binary: origin.binary})
		_, err := b.Stop(time.Minute)
		mustAll(t, err)
		upgraded := last
		upgraded.dir = b.Dir
		return upgraded
	}
	t.Run("From", func(t *testing.T) {
		primary := atLevel8(t)
		testLink(t, primary, current, 0)
		wantStoredLevel(t, primary.dir, origin.format)
	})
	t.Run("To", func(t *testing.T) {
		standby := atLevel8(t)
		testLink(t, current, standby, 0)
		wantStoredLevel(t, standby.dir, origin.format)
	})
}
