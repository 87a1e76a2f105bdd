package ledger

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// follower is a standby of a world. It gets what a link would send.
type follower struct {
	*world
	last *Snapshot
}

func newFollower(t testing.TB) *follower {
	f := &follower{world: emptyWorld(t, 64<<20)}
	f.load()
	return f
}

// follow returns the size of the change that it has applied, or 0 after a whole copy.
func (f *follower) follow(source *world) (changeBytes int) {
	f.t.Helper()
	f.advance(source.now.Sub(f.now))
	f.records = source.records
	base := f.last
	f.last = source.q().Snapshot()
	if f.q() == nil || f.q().Revision != source.q().Revision {
		f.m.Define(f.now, source.q().Definition)
		base = nil
	}
	defer f.write()

	if base != nil {
		if change := f.last.Since(base); change != nil {
			encoded, _ := json.Marshal(change)
			parsed, err := ParseChange(encoded)
			f.check(err == nil, "a change was rejected: "+string(encoded))
			if f.m.Advance(f.q(), parsed) {
				return len(encoded)
			}
		}
	}
	encoded, _ := json.Marshal(f.last.State)
	state, err := ParseState(encoded)
	f.check(err == nil && f.m.Restore(f.q().Definition, state) == nil, "a state was rejected")
	return 0
}

// content returns the queue's state without what depends on parking and on timers.
func (w *world) content() State {
	s := w.q().Snapshot().State
	entries := entryCursor{runs: s.Runs, blocks: s.Parked}
	s.Runs = nil
	s.Parked = nil
	for offset := entries.next(); offset < s.Next; offset = entries.next() {
		f := entries.take(offset)
		if f.State == waiting && f.Due <= w.now.UnixMilli() {
			f.setReady(f.Due)
		}
		f.Failure = nil
		s.addEntry(offset, f)
	}
	return s
}

// A standby that gets changes has the state that a whole copy gives, in its memory and in its log.
func TestM13ChangesEqualWholeCopies(t *testing.T) {
	integration.Simulation(t)
	changes := 0
	for _, seed := range seeds.Range(0, 16) {
		config := referenceConfig{
			mode:   []string{"plain", "ordered", "capped", "latest"}[seed%4],
			memory: []string{"ample", "low"}[seed/4%2],
			sqs:    seed/8%2 == 1,
		}
		t.Run(fmt.Sprintf("%s,%s,seed=%d", config.mode, config.memory, seed), func(t *testing.T) {
			source := newReference(t, config, seed)
			standby := newFollower(t)
			if (seed+seed/4)%2 == 1 { // it parks other entries than the source
				standby.pool.Charge("other", standby.pool.Limit()/2)
			}
			for round := range 40 {
				for range 1 + source.r.IntN(5) {
					source.step()
				}
				if standby.follow(source.world) > 0 {
					changes++
				}
				if round%4 == 3 {
					standby.failover()
				}
				whole := newFollower(t)
				whole.follow(source.world)
				if got, want := standby.content(), whole.content(); !reflect.DeepEqual(got, want) {
					t.Fatalf("round %d: the standby has\n%+v\nwant\n%+v", round, got, want)
				}
				standby.checkEntrySet(&standby.q().entries)
			}
		})
	}
	if changes == 0 {
		t.Error("the standby got only whole copies")
	}
}

// waitingJobs returns a queue whose n jobs fall due a second apart, in a scattered order, after an hour.
func waitingJobs(t *testing.T, n int) *world {
	w := newWorld(t, `{}`)
	for i := range n {
		w.produce(0, time.Hour+time.Duration(i*7919%n)*time.Second)
	}
	w.prepare(1, MaxPage)
	w.write()
	return w
}

func TestChangeDoesNotGrowWithTheWaitingJobs(t *testing.T) {
	measure := func(waiting int) (sent, stored int) {
		source := waitingJobs(t, waiting)
		standby := newFollower(t)
		standby.follow(source)
		before := len(slices.Concat(standby.log...))

		source.advance(time.Hour + 4*time.Second)
		source.produce(0, 0)
		finished := source.settleAll(core.Settlement{Verdict: core.VerdictAck})
		source.check(len(finished) == 6, "five waiting jobs and a new one have not finished")
		sent = standby.follow(source)
		return sent, len(slices.Concat(standby.log...)) - before
	}
	fewSent, fewStored := measure(1_000)
	manySent, manyStored := measure(30_000)
	if manySent == 0 || manySent > 2*fewSent || manyStored > 2*fewStored {
		t.Errorf("sent %d and stored %d bytes with few waiting jobs, but %d and %d with many", fewSent, fewStored, manySent, manyStored)
	}
}

func TestChangeNeedsItsBase(t *testing.T) {
	source := waitingJobs(t, 10)
	standby := newFollower(t)
	standby.follow(source)
	standby.advance(time.Hour)
	standby.settleAll(core.Settlement{Verdict: core.VerdictAck})
	standby.now = source.now

	source.produce(0, time.Minute)
	source.prepare(1, MaxPage)
	standby.check(standby.follow(source) == 0, "a change was applied to another state")
	standby.check(standby.status().Acked == 0, "the whole copy is missing")
}

func TestParseChangeRejects(t *testing.T) {
	for name, text := range map[string]string{
		"no JSON":           `{`,
		"going back":        `{"base":{"next":9},"next":8}`,
		"beyond the scan":   `{"next":5,"runs":[{"offset":5,"state":1}]}`,
		"a lease":           `{"next":5,"runs":[{"offset":1,"state":2}]}`,
		"out of order":      `{"next":5,"runs":[{"offset":2,"state":1},{"offset":1,"state":1}]}`,
		"too many removals": `{"base":{"entries":2},"next":5,"runs":[{"offset":0,"more":2}]}`,
		"too many entries":  fmt.Sprintf(`{"next":900000,"runs":[{"offset":0,"more":%d,"state":1}]}`, topology.MaxQueueEntries),
		"an unknown mark":   `{"next":5,"marks":[[1,0,9,0]]}`,
		"parked blocks":     `{"next":5,"parked":["AQ=="]}`,
	} {
		_, err := ParseChange([]byte(text))
		if err == nil {
			t.Errorf("%s: accepted %s", name, text)
		}
	}
}
