package health

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const testTick = 100 * time.Millisecond

func (c *cluster) heal() {
	clear(c.sync[:])
	clear(c.ping[:])
	clear(c.throttled[:])
}

// verdictOn returns the cause that the next broker reports, or "".
func (c *cluster) verdictOn(broker int) topology.ImpairmentCause {
	return c.monitors[(broker+1)%3].Assess().Impaired[topology.Ordinal(broker)].Cause
}

// countMoves moves one range as ownership would. Its natural leader is broker 0.
func (c *cluster) countMoves(d time.Duration, load func(leader int)) (moves int) {
	leader := 0
	for range d / testTick {
		c.heal()
		load(leader)
		c.run(testTick)
		switch {
		case c.verdictOn(leader) != "":
			leader = (leader + 1) % 3
		case leader != 0 && !c.monitors[0].Assess().Unfit:
			leader = 0
		default:
			continue
		}
		moves++
		clear(c.leads[:])
		c.leads[leader] = 1
	}
	return moves
}

func TestO22LoadThatFollowsTheLeaderMovesItOnlyOnce(t *testing.T) {
	for cause, slowDown := range slowdowns {
		c := newCluster(3)
		moves := c.countMoves(10*time.Minute, func(leader int) { slowDown(c, leader) })
		if moves != 2 {
			t.Errorf("%s: %d moves, want one away and one back", cause, moves)
		}

		c.heal()
		c.run(2 * time.Minute)
		slowDown(c, 0)
		c.run(7 * time.Second)
		if c.verdictOn(0) != cause {
			t.Errorf("%s: a fault is still excused after the load has ended", cause)
		}
	}
}

// On an overloaded machine, the brokers starve in random bursts, and their probes and pings with them.
func TestO22OverloadKeepsLeadersStill(t *testing.T) {
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 0))
		c := newCluster(3)
		var starving [3]bool
		moves := c.countMoves(10*time.Minute, func(int) {
			for broker := range starving {
				if rng.IntN(80) == 0 {
					starving[broker] = !starving[broker]
				}
				c.lag[broker] = 0
				if starving[broker] {
					c.lag[broker] = time.Duration(rng.IntN(200)) * time.Millisecond
					c.sync[broker] = 4 * c.lag[broker]
					c.ping[broker] = 2 * c.lag[broker]
				}
				if cause := c.verdictOn(broker); cause != "" && cause != topology.CauseCPU {
					t.Fatalf("seed %d: broker %d is reported as %s", seed, broker, cause)
				}
			}
		})
		if moves > 2 {
			t.Errorf("seed %d: %d moves", seed, moves)
		}
	}
}

func TestO22ExcusedStallIsReported(t *testing.T) {
	expectExcused := func(c *cluster, cause topology.ImpairmentCause) {
		t.Helper()
		if a := c.monitors[1].Assess(); len(a.Impaired) > 0 || a.Excused[1].Cause != cause {
			t.Errorf("want an excused stall of %s, got %+v", cause, a)
		}
	}
	overloaded := newCluster(3)
	for broker := range 3 {
		slowdowns[topology.CauseCPU](overloaded, broker)
	}
	overloaded.run(20 * time.Second)
	expectExcused(overloaded, topology.CauseCPU)

	withoutNeighbor := newCluster(3)
	withoutNeighbor.monitors[1].PeerDown(2)
	withoutNeighbor.sync[1] = 200 * time.Millisecond
	withoutNeighbor.run(20 * time.Second)
	expectExcused(withoutNeighbor, topology.CauseDiskSlow)
}

func TestO22NewLeaderGetsTimeToLoad(t *testing.T) {
	c := newCluster(3)
	c.leads[1] = 1
	c.lag[1] = 50 * time.Millisecond
	c.sync[1] = 200 * time.Millisecond // the probe waits for the CPU
	c.run(14 * time.Second)
	if a := c.monitors[0].Assess(); len(a.Impaired) > 0 || a.Patience == 0 {
		t.Fatalf("while the leader loads, its follower concludes %+v", a)
	}
	c.run(3 * time.Second)
	if cause := c.verdictOn(1); cause != topology.CauseCPU {
		t.Errorf("a lasting shortage of CPU time is reported as %q", cause)
	}
}

func TestO22RelapsesDelayTheFailback(t *testing.T) {
	c := newCluster(3)
	moves := c.countMoves(10*time.Minute, func(leader int) {
		if leader == 0 {
			slowdowns[topology.CauseDiskSlow](c, 0)
		}
	})
	if moves != 11 { // it returns after probations of 0, 0.5, 1, 2 and 4 minutes
		t.Errorf("%d moves", moves)
	}
}

func TestO22IntermittentHangsAddUp(t *testing.T) {
	c := newCluster(3)
	for second := range 120 {
		switch second % 10 {
		case 0:
			c.readSince[1] = c.now.Add(testTick)
		case 3:
			c.readSince[1] = time.Time{}
		}
		c.run(time.Second)
		cause := c.verdictOn(1)
		if second < 10 && cause != "" {
			t.Fatalf("one hang is reported as %s", cause)
		}
		if second >= 15 && cause != topology.CauseDiskSlow {
			t.Fatalf("after %d s, the verdict is %q", second, cause)
		}
	}
}

func TestO22OverloadDoesNotClearAStallingDisk(t *testing.T) {
	c := newCluster(3)
	c.sync[1] = 400 * time.Millisecond
	c.run(10 * time.Second)
	for broker := range 3 {
		c.lag[broker] = 200 * time.Millisecond
	}
	for second := range 60 {
		c.run(time.Second)
		cause := c.verdictOn(1)
		if cause != topology.CauseDiskSlow || !c.monitors[1].Assess().Unfit {
			t.Fatalf("after %d s of overload, the verdict is %q", second, cause)
		}
	}
	c.heal()
	c.run(15 * time.Second)
	c.expectHealthy(t)
}

// The vitals of one peer suffice for a verdict on it, whatever the cause.
func TestO22VitalsNameTheCause(t *testing.T) {
	for cause, vitals := range map[topology.ImpairmentCause]Vitals{
		topology.CauseDiskSlow: {Sync: 200 * time.Millisecond, Disk: maxShare},
		topology.CauseCPU:      {Paused: time.Second},
		topology.CauseNetwork:  {Delays: map[topology.Ordinal]time.Duration{0: time.Second, 2: time.Second}},
	} {
		c := newCluster(3)
		m := c.monitors[0]
		for range 40 {
			c.now = c.now.Add(testTick)
			m.Reported(c.now, 1, vitals)
			m.Reported(c.now, 2, Vitals{})
			m.Tick(c.now, Sample{Pairs: []Pair{{1, 2}}})
		}
		if a := m.Assess(); a.Impaired[1].Cause != cause {
			t.Errorf("%s: got %+v", cause, a)
		}
	}
}

// A probe that joins a hang ends with it. Counted then, it would leave a share that excuses the next
// broker's fault for ten minutes.
func TestO22EndedHangExcusesNoOtherDisk(t *testing.T) {
	c := newCluster(3)
	c.readSince[2] = c.now
	c.run(time.Second)
	c.hungSince[2] = c.now
	c.run(15 * time.Second)
	c.monitors[2].Probed(c.now, 15*time.Second)
	clear(c.readSince[:])
	clear(c.hungSince[:])
	c.run(3 * time.Second)

	c.sync[0] = 600 * time.Millisecond
	c.run(8 * time.Second)
	if cause := c.verdictOn(0); cause != topology.CauseDiskSlow {
		t.Errorf("the verdict is %q", cause)
	}
}

func TestO22LateReportIsNoRelapse(t *testing.T) {
	c := newCluster(3)
	m := c.monitors[0]
	for second := range 20 {
		c.now = c.now.Add(time.Second)
		m.Pinged(c.now, 1, 500*time.Millisecond)
		m.Pinged(c.now, 2, 500*time.Millisecond)
		if second%6 == 5 {
			m.Reported(c.now, 1, Vitals{Impaired: []topology.Ordinal{0}})
		}
		for tick := range time.Duration(10) {
			m.Tick(c.now.Add(tick*m.TickInterval()), Sample{Pairs: []Pair{{1, 2}}})
		}
	}
	if a := m.Assess(); !a.Unfit || a.Probation != 0 {
		t.Errorf("during one continuous fault: %+v", a)
	}
}

var deviceCauses = []topology.ImpairmentCause{topology.CauseDiskSlow, topology.CauseNetwork}

func TestO22EndedFaultHidesNoOther(t *testing.T) {
	for name, earlier := range map[string]struct {
		brokers []int
		lasts   time.Duration
	}{
		"a brief fault":          {[]int{0}, 3 * time.Second},
		"a long fault":           {[]int{0}, time.Minute},
		"a fault of all brokers": {[]int{0, 1, 2}, 4 * time.Second},
	} {
		for _, cause := range deviceCauses {
			c := newCluster(3)
			for _, broker := range earlier.brokers {
				slowdowns[cause](c, broker)
			}
			c.run(earlier.lasts)
			c.heal()
			c.run(time.Second)

			slowdowns[cause](c, 1)
			c.run(18 * time.Second) // the earlier shares must decay first
			if got := c.verdictOn(1); got != cause {
				t.Errorf("after %s, the verdict is %q, want %q", name, got, cause)
			}
		}
	}
}

// Saturated storage, or a congested network, stalls the brokers in random bursts.
func TestO22CongestionKeepsLeadersStill(t *testing.T) {
	for _, cause := range deviceCauses {
		for seed := range uint64(5) {
			rng := rand.New(rand.NewPCG(seed, 0))
			c := newCluster(3)
			var congested [3]bool
			moves := c.countMoves(10*time.Minute, func(int) {
				for broker := range congested {
					if rng.IntN(80) == 0 {
						congested[broker] = !congested[broker]
					}
					if congested[broker] {
						slowdowns[cause](c, broker)
					}
				}
			})
			if moves > 4 {
				t.Errorf("%s, seed %d: %d moves", cause, seed, moves)
			}
		}
	}
}
