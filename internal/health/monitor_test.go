package health

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// cluster is up to three monitors that replicate one range, and the conditions that they measure.
type cluster struct {
	now       time.Time
	monitors  []*Monitor
	sync      [3]time.Duration
	hungSince [3]time.Time
	ping      [3]time.Duration // of every ping to or from a broker
	throttled [3]bool          // it misses two ticks of three
	lag       [3]time.Duration
	readSince [3]time.Time // of a read that hangs
	leads     [3]int
	nextProbe [3]time.Time
	ticks     int
	exchanges int
}

func newCluster(size int) *cluster {
	c := &cluster{now: time.Unix(1_700_000_000, 0)}
	for self := range topology.Ordinal(size) {
		m := NewMonitor(self, time.Second)
		for peer := range topology.Ordinal(size) {
			if peer != self {
				m.PeerUp(peer, uuid.UUID{1})
			}
		}
		c.monitors = append(c.monitors, m)
	}
	c.run(5 * time.Second)
	return c
}

func (c *cluster) run(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); c.ticks++ {
		c.now = c.now.Add(100 * time.Millisecond)
		for _, m := range c.monitors {
			if !c.throttled[m.self] || c.ticks%3 == 0 {
				c.tick(m)
			}
		}
	}
}

func (c *cluster) tick(m *Monitor) {
	sample := Sample{Lag: c.lag[m.self], Leads: c.leads[m.self]}
	if since := c.readSince[m.self]; !since.IsZero() {
		sample.Work = c.now.Sub(since)
	}
	if since := c.hungSince[m.self]; !since.IsZero() {
		sample.Probe = c.now.Sub(since)
	} else if !c.now.Before(c.nextProbe[m.self]) {
		pause := m.Probed(c.now, c.sync[m.self])
		c.nextProbe[m.self] = c.now.Add(pause + c.sync[m.self])
	}
	var g topology.Generation
	for _, other := range c.monitors {
		g.Replicas = append(g.Replicas, topology.Replica{Ordinal: other.self})
		if c.ticks%3 == 0 {
			m.Pinged(c.now, other.self, max(c.ping[m.self], c.ping[other.self]))
		}
	}
	sample.Pairs = AppendPair(nil, &g, m.self)
	for _, o := range m.Tick(c.now, sample) {
		c.exchanges++
		c.monitors[o].Reported(c.now, m.self, m.Vitals())
		m.Reported(c.now, o, c.monitors[o].Vitals())
	}
}

func (c *cluster) expectHealthy(t *testing.T) {
	t.Helper()
	for _, m := range c.monitors {
		if a := m.Assess(); len(a.Impaired) > 0 || a.Unfit || a.Withdrawn {
			t.Fatalf("broker %d concludes %+v", m.self, a)
		}
	}
}

var slowdowns = map[topology.ImpairmentCause]func(c *cluster, broker int){
	topology.CauseDiskSlow: func(c *cluster, broker int) { c.sync[broker] = 200 * time.Millisecond },
	topology.CauseNetwork:  func(c *cluster, broker int) { c.ping[broker] = 200 * time.Millisecond },
	topology.CauseCPU: func(c *cluster, broker int) {
		c.ping[broker] = 200 * time.Millisecond
		c.throttled[broker] = true
	},
}

func TestO22OutlierIsImpairedUntilItRecovers(t *testing.T) {
	for cause, slowDown := range slowdowns {
		t.Run(string(cause), func(t *testing.T) {
			c := newCluster(3)
			slowDown(c, 1)
			c.run(3 * time.Second)
			if a := c.monitors[1].Assess(); !a.Unfit || len(a.Impaired) > 0 {
				t.Fatalf("a suspect must be unfit before it is impaired: %+v", a)
			}
			for range 20 {
				c.run(4 * time.Second)
				for _, m := range c.monitors {
					a := m.Assess()
					if len(a.Impaired) != 1 || a.Impaired[1].Cause != cause || a.Unfit != (m.self == 1) || a.Withdrawn {
						t.Fatalf("broker %d concludes %+v", m.self, a)
					}
				}
			}

			*c = cluster{now: c.now, monitors: c.monitors}
			c.run(15 * time.Second)
			c.expectHealthy(t)
			c.exchanges = 0
			c.run(time.Minute)
			if c.exchanges > 0 {
				t.Errorf("a healthy cluster made %d calls", c.exchanges)
			}
		})
	}
}

func TestO22WorseLinkImpairsOnlyASuspect(t *testing.T) {
	for betterLink, want := range map[time.Duration]bool{0: false, 200 * time.Millisecond: true} {
		c := newCluster(3)
		for range 30 {
			c.monitors[0].Pinged(c.now, 1, 500*time.Millisecond)
			c.monitors[2].Pinged(c.now, 1, betterLink)
			c.run(time.Second)
		}
		if !want {
			c.expectHealthy(t)
			continue
		}
		for _, m := range c.monitors {
			if a := m.Assess(); len(a.Impaired) != 1 || a.Impaired[1].Cause != topology.CauseNetwork {
				t.Errorf("broker %d concludes %+v", m.self, a)
			}
		}
	}
}

func TestO22SharedSlownessImpairsNoBroker(t *testing.T) {
	for cause, slowDown := range slowdowns {
		t.Run(string(cause), func(t *testing.T) {
			c := newCluster(3)
			for broker := range 3 {
				slowDown(c, broker)
			}
			c.run(time.Minute)
			c.expectHealthy(t)
			a := c.monitors[0].Assess()
			if a.Sync != c.sync[0] || (a.Patience > 0) != c.throttled[0] {
				t.Errorf("the timeouts do not follow the measurements: %+v", a)
			}
		})
	}
}

func TestO22StalledBrokerWithdrawsOnlyIfItsPeersAreFine(t *testing.T) {
	for _, test := range []struct {
		name       string
		size, hung int
		withdraws  bool
	}{
		{"one of three", 3, 1, true},
		{"two of three", 3, 2, false},
		{"all", 3, 3, false},
		{"one of two", 2, 1, false},
		{"a single broker", 1, 1, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newCluster(test.size)
			for broker := range test.hung {
				c.hungSince[broker] = c.now
			}
			c.run(2500 * time.Millisecond)
			if a := c.monitors[0].Assess(); !a.Unfit || a.Withdrawn || len(a.Impaired) > 0 {
				t.Fatalf("a short stall must only prevent a failback: %+v", a)
			}
			for range 30 {
				c.run(time.Second)
				a := c.monitors[0].Assess()
				if a.Withdrawn != test.withdraws || a.Impaired[0].Cause != topology.CauseDiskStalled {
					t.Fatalf("got %+v", a)
				}
			}
			clear(c.hungSince[:])
			c.run(5 * time.Second)
			c.expectHealthy(t)
		})
	}
}

func TestO22OnePauseProvesNothing(t *testing.T) {
	c := newCluster(3)
	c.hungSince[0] = c.now // a write is in flight during the pause
	c.now = c.now.Add(time.Minute)
	c.monitors[1].Pinged(c.now, 0, time.Minute)
	c.monitors[2].Pinged(c.now, 0, time.Minute)
	c.run(time.Second)
	if a := c.monitors[0].Assess(); len(a.Impaired) > 0 {
		t.Fatalf("the pause counts against the disk: %+v", a)
	}
	clear(c.hungSince[:])
	c.run(1500 * time.Millisecond)
	c.expectHealthy(t)
	if a := c.monitors[0].Assess(); a.Patience > 0 {
		t.Errorf("failure detection stays slow: %+v", a)
	}
}

func TestO22LongWriteOnASlowDiskIsNoStall(t *testing.T) {
	c := newCluster(3)
	c.sync[0] = 2500 * time.Millisecond
	c.run(10 * time.Second)
	c.hungSince[0] = c.now
	c.run(3 * c.sync[0])
	if a := c.monitors[0].Assess(); a.Withdrawn || a.Impaired[0].Cause != topology.CauseDiskSlow {
		t.Fatalf("during a write of three syncs: %+v", a)
	}
	c.run(2 * c.sync[0])
	if a := c.monitors[0].Assess(); !a.Withdrawn {
		t.Fatalf("once the slow disk hangs: %+v", a)
	}
}

func TestO22WriteCountsOnceTheDiskCannotExplainIt(t *testing.T) {
	for _, test := range []struct{ sync, paused, write, want time.Duration }{
		{2 * time.Millisecond, time.Second, 7 * time.Second, 0},
		{2 * time.Millisecond, 0, 3 * time.Second, 3 * time.Second},
		{400 * time.Millisecond, 0, 7 * time.Second, 0},
		{400 * time.Millisecond, 0, time.Minute, time.Minute},
	} {
		m := NewMonitor(0, time.Second)
		m.Probed(time.Unix(0, 0), test.sync)
		m.paused.share = m.limits.fromScore(test.paused)
		if got := m.diskWait(0, test.write); got != test.want {
			t.Errorf("with syncs of %v, a write of %v counts as %v", test.sync, test.write, got)
		}
	}
}
