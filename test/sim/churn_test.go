//go:build integration

package sim

import (
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Churn adds one short-lived topic to a run, always the last of Sim.topics. Until the faults stop it
// grows (T5), or is deleted and re-created with a new id (T3). Its batches share group commits with
// those of the other topics, for which every invariant still holds. So do they for the short-lived
// topic, until the moment of its deletion.

// startChurn creates the topic, points half of the writers at it and makes some of them pipeline.
func (s *Sim) startChurn() {
	for i, w := range s.writers {
		w.roams, w.ahead = i%2 == 1, s.rng.IntN(4)
	}
	s.createTopic()
	s.churn()
}

func (s *Sim) createTopic() {
	s.topics = append(s.topics, topic{id: s.uuid(), partitions: []int{1, 3, 6}[s.rng.IntN(3)]})
	s.churned = nil
	s.tracef(nil, "CREATE t%d", len(s.topics)-1)
}

func (s *Sim) churn() {
	s.after(s.between(10*time.Millisecond, 1500*time.Millisecond), func() {
		if s.calm {
			return
		}
		if t := &s.topics[len(s.topics)-1]; s.chance(0.4) {
			t.added += 1 + s.rng.IntN(3)
			s.tracef(nil, "GROW t%d to %d partitions", len(s.topics)-1, t.partitions+t.added)
		} else {
			t.deleted = true
			s.tracef(nil, "DELETE t%d", len(s.topics)-1)
			for _, b := range s.brokers {
				if s.chance(0.7) { // the others miss the broadcast
					s.after(s.net.delay(), b.guard(b.learnDeletions))
				}
			}
			s.createTopic()
		}
		s.churn()
	})
}

// roam sometimes moves a writer to another partition of the current topic. Until then it keeps
// writing to a deleted one, like a client with stale metadata.
func (w *writer) roam() {
	s := w.s
	if w.acks+w.try > 0 && !s.chance(0.2) {
		return
	}
	t := s.topics[len(s.topics)-1]
	log := topology.LogID{Topic: t.id, Partition: topology.Partition(s.rng.IntN(t.partitions + t.added))}
	if log != w.log {
		w.log, w.tok, w.last = log, s.tokenOf(log), -1
	}
	if !slices.Contains(s.churned, log) {
		s.churned = append(s.churned, log)
	}
}

func (s *Sim) tokenOf(log topology.LogID) token.Token {
	return topology.Layout(s.partitions(log.Topic)).Token(log.Partition)
}

// deleted reports whether the topic of a log was deleted, whether or not any broker knows it yet.
func (s *Sim) deleted(log topology.LogID) bool {
	return slices.ContainsFunc(s.topics, func(t topic) bool { return t.deleted && t.id == log.Topic })
}

// learnDeletions does what the catalog does: it records tombstones at once, drops the data a little
// later, and drops again what a failure or a late write has left.
func (b *broker) learnDeletions() {
	s, d := b.s, b.disk
	if d.tombstones == nil {
		d.tombstones = map[uuid.UUID]bool{}
	}
	stored := b.store.Logs()
	for i, t := range s.topics {
		hasData := slices.ContainsFunc(stored, func(log topology.LogID) bool { return log.Topic == t.id })
		if !t.deleted || d.tombstones[t.id] && !hasData {
			continue
		}
		d.tombstones[t.id] = true
		s.tracef(b, "knows that t%d is deleted", i)
		s.after(b.diskDelay(), b.guard(func() {
			if err := b.store.DropTopic(t.id); err != nil {
				s.tracef(b, "drop t%d: %v", i, err)
			}
			b.diskCrashed()
		}))
	}
}

// checkChurn runs after the writers have stopped: no group commit still waits, and deleted topics
// leave no data.
func (s *Sim) checkChurn() {
	if !s.cfg.Churn {
		return
	}
	s.wait(1200 * time.Millisecond) // a broker may have just started
	for _, b := range s.brokers {
		if !b.up {
			continue
		}
		if n := len(b.replica.rounds); n > 0 {
			s.fail("b%d has %d group commits without an outcome", b.ordinal, n)
		}
		for _, log := range b.store.Logs() {
			if s.deleted(log) {
				s.fail("b%d still stores %s, which was deleted (T3)", b.ordinal, s.logName(log))
			}
		}
	}
}
