//go:build integration

package sim

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
)

const (
	// noticeTime is how long a fault lasts before the plan must know it. A hung disk takes longest (O22).
	noticeTime = 5 * time.Second
	// copyTime is how long the third copy of a record may take in a fully replicated cluster: two checks
	// of the followers (P22), and the latency of a quorum on slow disks.
	copyTime = 5 * time.Second
)

// TestPlanSeeds carries out, under lasting faults, each restart that the plan approves. It also compares
// each report of full replication with the disks.
func TestPlanSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, brokers := range []int{3, 5} {
		t.Run(fmt.Sprint("brokers=", brokers), func(t *testing.T) {
			var audit planAudit
			cfg := quietCluster(brokers, audit.run)
			cfg.Think = 400 * time.Millisecond
			runSeeds(t, 1, cfg)
			t.Logf("%+v", audit)
			if audit.Approved == 0 || audit.FullyReplicated == 0 {
				t.Error("a check was never made")
			}
		})
	}
}

// planAudit counts the verdicts of all runs.
type planAudit struct{ Approved, ApprovedUnderFaults, Refused, FullyReplicated int }

func (a *planAudit) run(s *Sim) {
	writers := s.startLoad()
	done := false
	a.watchReplication(s, writers, &done)
	for range 3 {
		var repairs []func()
		for _, i := range s.rng.Perm(s.size)[:s.rng.IntN(3)] {
			repairs = append(repairs, s.brokers[i].breakForGood())
		}
		s.wait(s.between(noticeTime, 2*noticeTime))
		for _, i := range s.rng.Perm(s.size) {
			if a.restartIfApproved(s.brokers[i], writers) {
				a.ApprovedUnderFaults += min(1, len(repairs))
				break
			}
		}
		for _, repair := range repairs {
			repair()
		}
		for _, b := range s.brokers {
			b.start()
		}
		s.wait(s.between(2*time.Second, 10*time.Second))
	}
	done = true
}

// startLoad starts one writer in each range.
func (s *Sim) startLoad() (writers []*writer) {
	for _, r := range s.placement().Ranges {
		log, tok := s.logAt(r.Start)
		w := &writer{s: s, name: fmt.Sprintf("load%d", len(s.writers)), log: log, tok: tok}
		s.writers = append(s.writers, w)
		writers = append(writers, w)
		w.start()
	}
	return writers
}

// breakForGood gives a broker a random fault, which lasts until repair is called.
func (b *broker) breakForGood() (repair func()) {
	s := b.s
	fault := []string{"down", "isolated", "failing", "hung", "slow", "lossy", "refilling"}[s.rng.IntN(7)]
	s.tracef(b, "BROKEN: %s", fault)
	switch fault {
	case "down":
		b.crash(s.chance(0.5))
	case "isolated":
		s.alone(b, true)
	case "failing":
		b.disk.fs.Fail(func(op memfs.Op) error {
			if b.up && op.Kind == memfs.OpWrite {
				return syscall.EIO
			}
			return nil
		})
	case "hung":
		b.hungUntil = s.now + 2*noticeTime + 3*recoveryTime
	case "slow":
		b.syncDelay = s.between(100*time.Millisecond, 400*time.Millisecond)
	case "lossy":
		b.loss = 0.1
	case "refilling":
		if s.mayLose(b) {
			s.repairHeld = true
			b.loseDisk()
			b.start()
		}
	}
	return func() {
		s.wait(max(0, b.hungUntil-s.now)) // the operations in progress cannot be ended earlier
		s.alone(b, false)
		s.repairHeld = false
		b.disk.fs.Fail(nil)
		b.impairments = impairments{}
	}
}

// anyBroker returns a broker that an operator can ask, or nil.
func (s *Sim) anyBroker() *broker {
	for _, i := range s.rng.Perm(s.size) {
		if b := s.brokers[i]; b.up && !b.withdrawn() && len(b.knownRoutes()) > 0 {
			return b
		}
	}
	return nil
}

// restartIfApproved stops a running broker if the plan allows that, and requires that its ranges then
// accept writes. The broker stays down.
func (a *planAudit) restartIfApproved(b *broker, writers []*writer) (approved bool) {
	s := b.s
	asked := s.anyBroker()
	if !b.up || asked == nil {
		return false
	}
	plan, err := upkeep.PlanRestart(asked.view(), b.ordinal)
	if err != nil || slices.ContainsFunc(plan.Risks, func(r upkeep.Risk) bool { return r.Stops }) {
		a.Refused++
		return false
	}
	a.Approved++
	s.tracef(asked, "APPROVES the restart of b%d, with the risks %+v", b.ordinal, plan.Risks)
	affected := slices.DeleteFunc(slices.Clone(writers), func(w *writer) bool {
		g := s.latest(w.tok)
		_, isReplica := g.Replica(b.ordinal)
		return !isReplica
	})
	b.sayGoodbye()
	s.run(5*time.Second, func() bool { return !b.up || b.owner.machine.Left() })
	b.crash(false)
	deadline := s.now + recoveryTime
	var probes []*writer
	for _, w := range affected {
		probes = append(probes, s.begin(w.tok))
	}
	for _, w := range probes {
		written := s.run(max(0, deadline-s.now), func() bool { return w.acks > 0 })
		s.expect(written || w.acks > 0, "b%d approved the restart of b%d, which stopped writes to %s:%s (risks: %+v)",
			asked.ordinal, b.ordinal, s.logName(w.log), s.leadership(w.tok), plan.Risks)
	}
	return true
}

// watchReplication asks for the status twice a second, until done is set.
func (a *planAudit) watchReplication(s *Sim, writers []*writer, done *bool) {
	if *done {
		return
	}
	ends := make([]topology.Offset, len(writers))
	for i, w := range writers {
		if w.acks > 0 {
			ends[i] = w.last + 1
		}
	}
	s.after(copyTime, func() {
		asked := s.anyBroker()
		if asked == nil || upkeep.Unreplicated(asked.view().Overview) != "" {
			return
		}
		a.FullyReplicated++
		for i, w := range writers {
			copies := s.countCopies(w.log, ends[i])
			s.expect(copies >= 3, "b%d reports full replication, but %d disks hold %s up to %d", asked.ordinal, copies, s.logName(w.log), ends[i])
		}
	})
	s.after(500*time.Millisecond, func() { a.watchReplication(s, writers, done) })
}

func (s *Sim) countCopies(log topology.LogID, end topology.Offset) (n int) {
	for _, b := range s.here() {
		if b.up && b.store.Info(log).End >= end && len(b.store.Gaps(log, end)) == 0 {
			n++
		}
	}
	return n
}
