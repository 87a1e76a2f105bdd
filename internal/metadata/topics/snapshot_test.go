package topics_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

// expiry is enough time for a tombstone to expire on all brokers.
const expiry = 12 * time.Minute

// churning is a running cluster that snapshots its log early. Use it inside a synctest bubble.
type churning struct {
	*cluster
	t    *testing.T
	size atomic.Int32
	stop func()
}

func startChurning(t *testing.T, followed bool) *churning {
	c := &churning{t: t}
	c.size.Store(3)
	c.cluster = newCluster(t, c.configure)
	c.followed = followed
	c.stop = c.run()
	t.Cleanup(func() { c.stop() })
	return c
}

func (c *churning) configure(cfg *topics.Config) {
	cfg.SnapshotAfter, cfg.DigestInterval = 2, 20*time.Second
	cfg.Brokers = func() int { return int(c.size.Load()) }
}

// restart reopens a broker after meanwhile has changed its disk.
func (c *churning) restart(b *broker, meanwhile func()) {
	c.stop()
	meanwhile()
	b.open(c.configure)
	c.stop = c.run()
}

func (c *churning) create(name string) topology.Topic {
	c.t.Helper()
	topic, _, err := c.brokers[c.leader].cat.Create(bg(c.t), name, 0, topology.TopicConfig{})
	if err != nil {
		c.t.Fatal(err)
	}
	return topic
}

func (c *churning) delete(name string) {
	c.t.Helper()
	if err := c.brokers[c.leader].cat.Delete(bg(c.t), name); err != nil {
		c.t.Fatal(err)
	}
}

// recreate creates and deletes a topic n times.
func (c *churning) recreate(name string, n int) {
	c.t.Helper()
	for range n {
		c.create(name)
		c.delete(name)
	}
}

// records returns the number of records that the log retains.
func (c *churning) records() (n int) {
	for p := range topology.Partition(topology.TopicsTopic.Partitions) {
		info := c.log.Info(topology.TopicsTopic.Log(p))
		n += int(info.End - info.Start)
	}
	return n
}

func (d *disk) tombstones() (n int) {
	_ = d.Scan([]byte("t/d/"), func(_, _ []byte) error { n++; return nil })
	return n
}

func TestT6ChurnLevelsOff(t *testing.T) {
	integration.Simulation(t)
	for _, followed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const perMinute = 5
			c := startChurning(t, followed)
			kept := c.create("kept")
			for minute := range 60 {
				c.recreate("temp", perMinute)
				c.lead(topology.Ordinal(minute % 3))
				time.Sleep(time.Minute)
				for _, b := range c.brokers {
					if n := b.d.tombstones(); n > 20*perMinute || c.records() > 40*perMinute {
						t.Fatalf("minute %d: broker %d has %d tombstones, and the log %d records", minute, b.self, n, c.records())
					}
				}
			}
			time.Sleep(expiry)
			for _, b := range c.brokers {
				if n, forgotten := b.d.tombstones(), len(b.d.forgotten); n != 0 || forgotten != len(topology.WithCompanions(uuid.Nil))*60*perMinute {
					t.Errorf("broker %d has %d tombstones, and has forgotten %d ids", b.self, n, forgotten)
				}
			}
			if n := c.records(); n != 1 {
				t.Errorf("the log has %d records for one topic", n)
			}
			c.wantAll("kept", kept.ID)
			if list := open(t, &disk{logs: c.log.logs, starts: c.log.starts, kv: map[string][]byte{}}).List(); len(list) != 1 || list[0].ID != kept.ID {
				t.Errorf("the log alone yields %v", list)
			}
		})
	}
}

func TestT6NeededTombstonesStay(t *testing.T) {
	type step func(c *churning, id uuid.UUID)
	down := func(is bool) step {
		return func(c *churning, _ uuid.UUID) { c.set(func() { c.down[2] = is }) }
	}
	use := func(is bool) step {
		return func(c *churning, id uuid.UUID) {
			d := c.brokers[2].d
			d.mu.Lock()
			defer d.mu.Unlock()
			d.inUse = map[uuid.UUID]bool{topology.PositionsTopic(id): is}
		}
	}
	for name, tc := range map[string]struct {
		begin, end step
		permanent  bool
	}{
		"a member is down":    {begin: down(true), end: down(false)},
		"a decision names it": {begin: use(true), end: use(false)},
		"its data remains": {
			begin: func(c *churning, id uuid.UUID) {
				c.brokers[2].d.produce(id)
				c.brokers[2].d.breakAt(func(step string) error { return map[string]error{"drop": topology.ErrUnavailable}[step] })
			},
			end: func(c *churning, _ uuid.UUID) { c.brokers[2].d.breakAt(nil) },
		},
		"a former member knows it": {
			begin: func(c *churning, id uuid.UUID) {
				c.size.Store(2)
				down(true)(c, id)
				time.Sleep(time.Minute)
				c.restart(c.brokers[0], func() {})
				c.restart(c.brokers[1], func() {})
			},
			end:       func(c *churning, id uuid.UUID) { c.size.Store(3); down(false)(c, id) },
			permanent: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startChurning(t, false)
				time.Sleep(time.Minute)
				id := c.create("t").ID
				tc.begin(c, id)
				c.delete("t")
				time.Sleep(expiry)
				c.recreate("t", 5)
				next := c.create("t")
				time.Sleep(expiry)
				if !c.brokers[0].cat.IsDeleted(id) || !c.brokers[1].cat.IsDeleted(id) {
					t.Fatal("the tombstone has expired")
				}

				tc.end(c, id)
				c.lead(2)
				c.wantAll("t", c.create("t").ID)
				c.delete("t")
				c.recreate("t", 5)
				time.Sleep(expiry)
				// The brokers may release the tombstones in different sweeps. A lone one that
				// the first snapshot has kept is too little for another.
				c.recreate("t", 5)
				time.Sleep(expiry)
				for _, b := range c.brokers {
					if b.cat.IsDeleted(id) != tc.permanent || b.cat.Known(next.ID) != topics.Unknown || len(b.cat.List()) > 0 {
						t.Errorf("broker %d knows the topic as %d and its successor as %d, and lists %v", b.self, b.cat.Known(id), b.cat.Known(next.ID), b.cat.List())
					}
				}
			})
		})
	}
}

// A snapshot from the view would follow the late record, and take the added partition away.
func TestT6SnapshotKeepsALateChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startChurning(t, true)
		c.recreate("t", 5)
		c.create("t")
		c.log.breakAt(func(step string) error { return map[string]error{"append": errLate}[step] })
		if _, err := c.brokers[0].cat.Update(bg(t), "t", topology.TopicPatch{Partitions: 13}); err == nil {
			t.Fatal("the outcome is known")
		}
		c.log.breakAt(nil)
		time.Sleep(expiry)
		c.log.mu.Lock()
		c.log.settle()
		c.log.mu.Unlock()
		if got := c.create("t"); got.Partitions != 13 {
			t.Errorf("the topic has %d partitions", got.Partitions)
		}
	})
}

// Whatever happens between snapshots, all brokers end with exactly the topics that were not deleted.
func TestT6Seeds(t *testing.T) {
	integration.Simulation(t)
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 6))
				c := startChurning(t, seed%2 == 0)
				live := map[string]uuid.UUID{}
				for range 150 {
					name, b := strings.Repeat("t", 1+rng.IntN(3)), c.brokers[rng.IntN(3)]
					switch op := rng.IntN(40); {
					case op < 20 && live[name] == uuid.Nil:
						live[name] = c.create(name).ID
					case op < 20:
						c.delete(name)
						delete(live, name)
					case op < 29:
						time.Sleep(time.Duration(rng.Int64N(int64(6 * time.Minute))))
					case op < 32 && !c.down[b.self]:
						c.lead(b.self)
					case op < 33 && c.leader != 2:
						c.set(func() { c.down[2] = true })
						c.size.Store(2 + rng.Int32N(2))
					case op < 36:
						c.size.Store(3)
						c.set(func() { c.down[2] = false })
					case op < 38:
						c.restart(b, func() { b.d.crash(rng.IntN(50)) })
					case op < 39:
						lose := map[string]error{"start": topology.ErrUnavailable}
						c.log.breakAt(func(step string) error { return lose[step] })
						time.Sleep(time.Minute)
						c.log.breakAt(nil)
					case rng.IntN(3) == 0:
						c.restart(b, func() { b.d = newDisk() })
					}
				}
				c.size.Store(3)
				c.set(func() { c.down[2] = false })
				time.Sleep(2 * expiry)
				for _, b := range c.brokers {
					got := map[string]uuid.UUID{}
					for _, topic := range b.cat.List() {
						got[topic.Name] = topic.ID
					}
					if !maps.Equal(got, live) {
						t.Errorf("broker %d has %v, want %v", b.self, got, live)
					}
					if have, want := b.d.tombstones(), c.brokers[0].d.tombstones(); have != want {
						t.Errorf("broker %d has %d tombstones, and broker 0 has %d", b.self, have, want)
					}
				}
			})
		})
	}
}
