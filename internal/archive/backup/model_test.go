package backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// TestA11A12A13A14Model takes cuts during transactions, failovers, archiving, compaction and store
// faults, and compares every stored cut with what the clients had done.
func TestA11A12A13A14Model(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	forSeeds(t, []uint64{1, 2}, runModel)
}

// forSeeds runs a model with its fixed seeds, or with those that the flags ask for.
func forSeeds(t *testing.T, list []uint64, run func(*testing.T, uint64)) {
	if seeds.Chosen() {
		list = seeds.Range(1, 1)
	} else if os.Getenv("SKEIN_SOAK") != "" {
		list = append(list, seeds.Range(rand.Uint64()/2, 50)...)
	}
	for _, seed := range list {
		if !t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { run(t, seed) }) }) {
			t.Logf("replay with -seed %d", seed)
			return
		}
	}
}

// unit is a transaction, or one record of a consumer that commits after producing.
type unit struct {
	group   string
	number  topology.Offset // the offset that the group commits for it
	atomic  bool
	records []*record
	// complete is when all of it was applied. It is zero until then, and for ever after an abort.
	complete time.Time
	decided  bool
}

type record struct {
	*unit
	log    *modelLog
	offset topology.Offset
	key    int
}

// client performs the steps of one unit after another. A step that returns false is repeated.
type client struct {
	group    string
	producer int64 // 0 without Kafka transactions
	atomic   bool
	steps    []func() bool
	asleep   time.Time
}

type model struct {
	*world
	data      []*modelLog // the first is compacted
	units     []*unit
	records   map[*modelLog][]*record
	seen      map[string]bool // cuts, by key
	wholeCuts int
}

func runModel(t *testing.T, seed uint64) {
	m := &model{world: newWorld(t, seed, 100*time.Millisecond, 6*time.Second), records: map[*modelLog][]*record{}, seen: map[string]bool{}}
	m.do(func() { m.data, m.faultRate = append(m.addTopic("a", 3), m.addTopic("b", 3)...), 400 })
	clients := []*client{{group: "relay-1"}, {group: "relay-2"}, {group: "http", atomic: true}}
	for i := range int64(3) {
		clients = append(clients, &client{group: fmt.Sprint("kafka-", i), producer: i + 1, atomic: true})
	}
	for step := range 5000 {
		time.Sleep(3 * time.Millisecond)
		synctest.Wait()
		m.do(func() {
			m.advance(clients[m.rand.IntN(len(clients))])
			m.disturb()
		})
		if step%7 == 0 {
			m.compact()
		}
		if step%50 == 0 {
			m.checkStore(step%1000 == 0)
		}
	}
	m.do(func() { m.faultRate = 0 })
	m.checkStore(true)
	if m.wholeCuts < 10 {
		t.Errorf("only %d of %d cuts were consistent", m.wholeCuts, len(m.seen))
	}
}

func (m *model) advance(c *client) {
	if time.Now().Before(c.asleep) {
		return
	}
	if len(c.steps) == 0 {
		c.steps = m.plan(c)
	}
	if c.steps[0]() {
		c.steps = c.steps[1:]
	}
	if c.producer != 0 && m.applying[c.group] == 0 && m.rand.IntN(25) == 0 { // it stays open over several cuts
		c.asleep = time.Now().Add(400 * time.Millisecond)
	} else if m.applying[c.group] > 0 && m.rand.IntN(500) == 0 { // it is stuck
		c.asleep = time.Now().Add(3 * maxDrain / 2)
	}
}

func (m *model) plan(c *client) (steps []func() bool) {
	u := &unit{group: c.group, number: m.offsets[c.group] + 1, atomic: c.atomic}
	m.units = append(m.units, u)
	add := func(step func()) { steps = append(steps, func() bool { step(); return true }) }
	decide := func() bool {
		if u.decided = !c.atomic || m.leaderOf(c.group).gate.Closed() == nil; u.decided && c.atomic {
			m.applying[c.group]++
		}
		return u.decided
	}
	if c.producer == 0 {
		steps = append(steps, decide)
	}
	var logs []*modelLog
	for _, i := range m.rand.Perm(len(m.data))[:1+m.rand.IntN(2)] {
		l := m.data[i]
		logs = append(logs, l)
		add(func() {
			r := &record{u, l, l.write(c.producer, []byte(c.group)), m.rand.IntN(3)}
			u.records, m.records[l] = append(u.records, r), append(m.records[l], r)
		})
	}
	commit := c.producer == 0 || m.rand.IntN(3) > 0
	if c.producer != 0 {
		if commit {
			steps = append(steps, decide)
		}
		for _, l := range logs {
			add(func() { l.mark(c.producer, commit) })
		}
	}
	if commit {
		add(func() { m.offsets[c.group], m.applying[c.group], u.complete = u.number, 0, time.Now() })
	}
	return steps
}

func (m *model) disturb() {
	switch l, n := m.data[m.rand.IntN(len(m.data))], m.rand.IntN(3000); {
	case n < 30:
		m.archive(l)
	case n < 60 && l != m.data[0]: // eviction
		l.local = l.archived
	case n < 63 && l != m.data[0]: // retention, which does not wait for the archive
		l.start = max(l.start, l.stable()-5)
		l.local, l.archived = max(l.local, l.start), max(l.archived, l.start)
	case n >= 2985:
		if b := m.failOver(token.Token(m.rand.Int64() - m.rand.Int64())); n%3 == 0 {
			b.blindUntil = time.Now().Add(300 * time.Millisecond)
		}
	case n == 2984:
		m.brokers[m.rand.IntN(3)].stall = maxPause + 200*time.Millisecond
	}
}

// compact removes the records of the first log that a committed one with their key follows.
func (m *model) compact() {
	l := m.data[0]
	var leader *broker
	var limit topology.Offset
	m.do(func() { leader, limit = m.brokers[m.generation(l.token).Leader], l.stable() })
	limit = leader.service.CompactionLimit(l.id, limit)
	m.do(func() {
		later := map[int]bool{}
		for _, r := range slices.Backward(m.records[l]) {
			if r.offset < limit && r.decided {
				if later[r.key] && l.batches[r.offset].Header.Records > 0 {
					l.batches[r.offset] = hole(r.offset)
				}
				later[r.key] = true
			}
		}
	})
}

// checkStore checks the new cuts, and the oldest one or all of them.
func (m *model) checkStore(all bool) {
	cuts, err := cut.List(context.Background(), m.store)
	if err != nil {
		m.t.Fatal(err)
	}
	for i, info := range cuts {
		if !m.seen[info.Key] && info.Consistent {
			m.wholeCuts++
		}
		if all || i == 0 || !m.seen[info.Key] {
			m.do(func() { err = m.check(info.Key) })
		}
		if m.seen[info.Key] = true; err != nil {
			m.t.Fatalf("%s: %v", info.Key, err)
		}
	}
}

func (m *model) check(key string) error {
	ctx := context.Background()
	c, err := cut.Load(ctx, m.store, key)
	if err != nil {
		return err
	}
	// A record is covered if it is present, expired, or superseded by one that is present.
	present, covered := map[*record]bool{}, map[*record]bool{}
	for _, l := range m.data {
		stored, log := map[topology.Offset]bool{}, c.Log(l.id)
		err := cut.Read(ctx, m.store, log, 0, func(h recordbatch.Header, _ []byte) error {
			if stored[h.BaseOffset] = true; h.Transactional() || log.Start > l.start {
				return fmt.Errorf("offset %d: a transactional batch, or the start %d is too high", h.BaseOffset, log.Start)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("log %s: %w", l.id, err)
		}
		later := map[int]bool{}
		for _, r := range slices.Backward(m.records[l]) {
			present[r], covered[r] = stored[r.offset], stored[r.offset] || r.offset < log.Start || later[r.key]
			later[r.key] = later[r.key] || present[r] && l == m.data[0]
		}
	}
	offsets := map[string]topology.Offset{}
	for _, g := range c.Document.Groups {
		offsets[g.Name] = g.Offsets[0].Offset
	}
	for _, u := range m.units {
		some := slices.ContainsFunc(u.records, func(r *record) bool { return present[r] })
		all := !slices.ContainsFunc(u.records, func(r *record) bool { return !covered[r] })
		committed := u.decided && offsets[u.group] >= u.number
		var problem string
		switch {
		case some && !u.decided:
			problem = "has records that were never committed (A12)"
		case !u.complete.IsZero() && u.complete.Before(c.Time) && !(all && committed):
			problem = "was complete before the cut, but is not in it (A13)"
		case committed && !all:
			problem = "has its offset without its records (A11)"
		case u.atomic && some && !(all && committed) && c.Inconsistent == "":
			problem = "is partly in the cut (A12)"
		default:
			continue
		}
		var where []string
		for _, r := range u.records {
			where = append(where, fmt.Sprintf("%d present=%v in %+v", r.offset, present[r], c.Log(r.log.id)))
		}
		return fmt.Errorf("unit %d of %s %s; offset %d; records:\n%s", u.number, u.group, problem, offsets[u.group], strings.Join(where, "\n"))
	}
	return nil
}
