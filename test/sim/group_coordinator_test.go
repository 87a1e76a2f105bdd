//go:build integration

package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// groupBug is a deliberate violation of a coordinator rule, which the simulation must detect.
type groupBug string

const (
	respondEarly  groupBug = "responds before the write"
	keepMachine   groupBug = "keeps serving after its generation"
	loadTooLittle groupBug = "loads without the last records"
)

// groupLog runs groupmachine.Machine on a simulated replicated log, as statelog does on a real one.
type groupLog struct {
	s        *Sim
	bug      groupBug
	id       topology.LogID
	payloads map[string][]byte   // the log holds unique tags, as the checker requires
	start    topology.Offset     // of the last committed snapshot
	config   groupmachine.Config // see groupConfig
	loaded   map[*broker]*groupCoordinator
	stopped  bool
}

// groupToken places partition 0.
const groupToken = token.Min

type groupCoordinator struct {
	*groupmachine.Machine
	generation topology.GenerationID
	batch      journal.Batch // not yet written
}

// leads returns the open generation that b leads, or zero.
func (l *groupLog) leads(b *broker) topology.GenerationID {
	if r, ok := b.route(groupToken); ok && r.Here {
		return r.Generation.ID()
	}
	return topology.GenerationID{}
}

// serve returns b's coordinator if b holds the lease and has loaded the log (K1).
func (l *groupLog) serve(b *broker) *groupCoordinator {
	generation, co := l.leads(b), l.loaded[b]
	if co != nil && l.bug == keepMachine {
		co.generation = generation
		return co
	}
	for _, led := range b.replica.core.Generations(b.now()) {
		if led.Gen == generation && led.Lease && !l.stopped {
			if co == nil || co.generation != generation {
				co = l.load(b, generation)
			}
			return co
		}
	}
	return nil
}

// groupConfig configures all machines of one log.
func groupConfig(lookUpTopic func(string) (consumergroup.Topic, bool)) groupmachine.Config {
	ids := 0
	return groupmachine.Config{
		NewID:        func() string { ids++; return fmt.Sprint(ids) },
		TopicDeleted: func(uuid.UUID) bool { return false }, LookUpTopic: lookUpTopic,
		InitialDelay: 100 * time.Millisecond, MaxBytes: 1 << 20, SnapshotBytes: 8 << 10,
		Members: fair.NewPool("members", 1<<20), Rejected: func(groupmachine.Pool, string) {},
	}
}

func (l *groupLog) load(b *broker, generation topology.GenerationID) *groupCoordinator {
	co := &groupCoordinator{generation: generation, Machine: groupmachine.New(l.config)}
	begin, _ := l.s.check.made[generation].Ended(l.id)
	if l.bug == loadTooLittle {
		begin.End -= 2
	}
	for at := l.start; at < begin.End; {
		res, _, err := b.store.ReadTo(l.id, at, begin.End, 64<<10, nil)
		if err != nil || res.Next <= at || len(res.Missing) > 0 {
			return nil // repair has not finished
		}
		for _, batch := range res.Batches {
			records, err := l.s.check.dec.Decode(batch.Bytes)
			for _, r := range records {
				if err == nil && r.Offset >= at {
					err = co.Apply(l.payloads[string(r.Value)])
				}
			}
			if err != nil {
				l.s.fail("replay the group log: %v", err)
			}
		}
		at = res.Next
	}
	co.Start(b.now())
	l.loaded[b] = co
	l.run(b, co)
	return co
}

// run fires timers and writes records until the generation or the process ends.
func (l *groupLog) run(b *broker, co *groupCoordinator) {
	if l.stopped || l.leads(b) != co.generation {
		co.Close(topology.ErrNotLeader)
		return
	}
	l.s.after(20*time.Millisecond, b.guard(func() { l.run(b, co) }))
	if co.Tick(b.now()); co.batch.Records == nil {
		co.batch = co.Journal().Unwritten()
	}
	// Only an idle pipeline writes at once, and therefore in this generation.
	busy := slices.ContainsFunc(b.pipelines, func(p *pipeline) bool { return p.round != nil })
	if co.batch.Records == nil || busy {
		return
	}
	a := &attempt{writer: "coordinator", log: l.id}
	for _, payload := range co.batch.Records {
		tag := fmt.Sprint("group-record-", len(l.payloads))
		l.payloads[tag], l.s.check.attempts[tag], a.values = payload, a, append(a.values, tag)
	}
	if l.bug == respondEarly {
		co.Journal().Written(co.batch)
	}
	b.submit(&pendingBatch{attempt: a, tok: groupToken, batch: l.s.batch(b, a.values), done: func(_ *attempt, err error, base topology.Offset) {
		if err != nil {
			return // the next round repeats the batch
		}
		if co.batch.Snapshot > 0 {
			l.start = max(l.start, base+topology.Offset(co.batch.Snapshot))
		}
		co.Journal().Written(co.batch)
		co.batch = journal.Batch{}
	}})
}
