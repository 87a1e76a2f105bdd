//go:build integration

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core/topology"
)

// TestConsumerGroupSeeds runs a group whose members restart with either protocol, through lost,
// delayed and repeated requests and failovers (K6 to K9). Its log is a model, which makes it fast.
func TestConsumerGroupSeeds(t *testing.T) {
	t.Parallel()
	n := 30
	if raceEnabled {
		n = 1
	}
	for _, seed := range seeds.Range(1, n) {
		if _, err := runOnModelLog(seed, false); err != nil {
			trace, _ := runOnModelLog(seed, true)
			t.Fatalf("%s\nseed %d: %v", trace, seed, err)
		}
	}
}

// TestReplicatedConsumerGroupSeeds runs the same group on a simulated cluster.
func TestReplicatedConsumerGroupSeeds(t *testing.T) {
	t.Parallel()
	runSeeds(t, 3, Config{Brokers: 3, Faulty: 20 * time.Second, Every: 1500 * time.Millisecond, Script: func(s *Sim) {
		l := &groupLog{s: s, id: topology.LogID{Topic: s.topics[0].id}, payloads: map[string][]byte{}, loaded: map[*broker]*groupCoordinator{}}
		g := startConsumerGroup(s, func(request func(*groupmachine.Machine, time.Time)) {
			if b := s.findLeader(groupToken); b != nil {
				b.guard(func() {
					if co := l.serve(b); co != nil {
						request(co.Machine, b.now())
					}
				})()
			}
		})
		l.config = groupConfig(g.lookUpTopic)
		s.storm()
		s.heal()
		// A broker with a restored disk exits soon after it starts (O12). Members pick brokers at random,
		// so their sessions would keep expiring unless an operator replaces that disk.
		s.run(3*time.Second, nil)
		for _, b := range s.brokers {
			if !b.up {
				b.revive()
			}
		}
		g.awaitConvergence()
		l.stopped = true
	}})
}

func runOnModelLog(seed uint64, tracing bool) (trace string, err error) {
	s := &Sim{rng: rand.New(rand.NewPCG(seed, 0)), tracing: tracing}
	defer func() {
		if r := recover(); r != nil {
			trace, err = s.Trace(*traceLines), fmt.Errorf("at %s: %v", seconds(s.now), r)
		}
	}()
	l := &modelLog{s: s}
	g := startConsumerGroup(s, l.serve)
	l.config = groupConfig(g.lookUpTopic)
	l.failOver(nil)
	l.tick()
	s.run(20*time.Second, nil)
	s.calm = true
	g.awaitConvergence()
	return "", nil
}

// modelLog is what statelog promises a machine: a batch may be repeated, and a failover keeps any
// prefix of its last copy.
type modelLog struct {
	s       *Sim
	config  groupmachine.Config
	records [][]byte
	machine *groupmachine.Machine // nil during an election
	writing bool
}

func (l *modelLog) serve(request func(*groupmachine.Machine, time.Time)) {
	if l.machine != nil {
		request(l.machine, epoch.Add(l.s.now))
		l.write()
	}
}

func (l *modelLog) tick() {
	l.serve((*groupmachine.Machine).Tick)
	l.s.after(100*time.Millisecond, l.tick)
}

func (l *modelLog) write() {
	s, m := l.s, l.machine
	if l.writing || !m.Journal().HasUnwritten() {
		return
	}
	batch, latency := m.Journal().Unwritten(), s.between(0, 20*time.Millisecond)
	faulty := !s.calm && s.chance(0.1)
	if l.writing = true; faulty {
		latency = s.between(0, time.Second) // so that the next batch is long
	}
	s.after(latency, func() {
		if l.writing = false; !s.calm && s.chance(0.2) {
			l.records = append(l.records, batch.Records...)
		}
		if !s.calm && s.chance(0.03*float64(len(batch.Records))) {
			l.failOver(batch.Records[:s.rng.IntN(len(batch.Records)+1)])
			return
		}
		if l.records = append(l.records, batch.Records...); batch.Snapshot > 0 {
			l.records = batch.Records[batch.Snapshot:]
		}
		m.Journal().Written(batch)
		l.write()
	})
}

func (l *modelLog) failOver(unacknowledged [][]byte) {
	l.s.tracef(nil, "failover keeps %s", unacknowledged)
	if l.machine != nil {
		l.machine.Close(topology.ErrNotLeader)
	}
	l.machine, l.records = nil, append(l.records, unacknowledged...)
	l.s.after(l.s.between(0, 500*time.Millisecond), func() {
		l.machine = groupmachine.New(l.config)
		for _, r := range l.records {
			if err := l.machine.Apply(r); err != nil {
				l.s.fail("replay %s: %v", r, err)
			}
		}
		l.serve((*groupmachine.Machine).Start)
	})
}

// consumerGroup is the group "g" as its clients see it.
type consumerGroup struct {
	s *Sim
	// serve runs a request on the coordinator, if there is one.
	serve     func(func(*groupmachine.Machine, time.Time))
	topics    []consumergroup.Topic
	consumers []*consumer // the current process of each
	processes int
	lastOwner map[groupmachine.Partition]*consumer
	stopped   bool
}

func startConsumerGroup(s *Sim, serve func(func(*groupmachine.Machine, time.Time))) *consumerGroup {
	g := &consumerGroup{s: s, serve: serve, lastOwner: map[groupmachine.Partition]*consumer{}, consumers: make([]*consumer, 2+s.rng.IntN(3))}
	for i, name := range []string{"a", "b"} {
		g.topics = append(g.topics, consumergroup.Topic{Name: name, ID: uuid.UUID{byte(i + 1)}, Partitions: 1 + s.rng.IntN(5)})
	}
	s.after(s.between(0, 15*time.Second), func() { g.topics[0].Partitions += 2 })
	classicShare := []float64{0, 0.5, 0.8}[s.rng.IntN(3)]
	for i := range g.consumers {
		instance := ""
		if s.chance(0.3) {
			instance = fmt.Sprint("static-", i)
		}
		var restart func()
		restart = func() {
			g.consumers[i] = g.start(instance, s.chance(classicShare))
			s.after(s.between(0, 12*time.Second), func() {
				if !s.calm {
					g.consumers[i].stop()
					s.after(s.between(0, time.Second), restart)
				}
			})
		}
		g.consumers[i] = &consumer{stopped: true}
		s.after(s.between(0, 2*time.Second), restart)
	}
	return g
}

func (g *consumerGroup) lookUpTopic(name string) (consumergroup.Topic, bool) {
	t := g.topics[name[0]-'a']
	return t, true
}

// awaitConvergence requires that every subscribed partition gets an owner, and keeps it.
func (g *consumerGroup) awaitConvergence() {
	g.s.run(5*time.Second, nil)
	g.s.run(4*consumerRebalance, func() bool { // a static member's first join starts no rebalance
		return !slices.ContainsFunc(g.consumers, func(c *consumer) bool { return c.epoch <= 0 })
	})
	for _, c := range g.consumers {
		c.rejoin = true // a classic group notices neither new partitions nor a static member's new topics
	}
	previous, unchanged := "", 0
	for range 60 {
		g.s.run(time.Second, nil)
		if owners := g.owners(); owners == "" || owners != previous {
			previous, unchanged = owners, 0
		} else if unchanged++; unchanged == 4 {
			g.stopped = true
			return
		}
	}
	g.s.fail("group liveness: the partitions did not settle")
}

// owners names the owner of each subscribed partition, or returns "" if one has none.
func (g *consumerGroup) owners() (names string) {
	for _, c := range g.consumers {
		if c.stopped || c.epoch <= 0 {
			return ""
		}
		for _, topic := range c.topics {
			t, _ := g.lookUpTopic(topic)
			for i := range topology.Partition(t.Partitions) {
				p := groupmachine.Partition{Topic: topic, Index: i}
				owner := g.lastOwner[p]
				if owner == nil || !owner.owns(p) {
					return ""
				}
				names += fmt.Sprint(owner.name, "@", owner.epoch, " ")
			}
		}
	}
	return names
}
