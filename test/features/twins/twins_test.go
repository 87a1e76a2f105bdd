//go:build integration

package twins

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

var (
	firstSeed    = flag.Uint64("seed", 0, "the first seed; 0 selects the fixed seeds")
	seedCount    = flag.Uint64("seeds", 1, "the number of seeds from -seed on")
	onlySteps    = flag.String("steps", "", "run only the steps with these comma-separated numbers")
	shouldShrink = flag.Bool("shrink", true, "shorten a program that fails")
)

// fixedSeeds have every change between them, and most operations.
var fixedSeeds = []uint64{80, 98, 141, 152, 172, 193}

func TestTwinsAgree(t *testing.T) {
	integration.Simulation(t)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // the test is mostly short-lived requests
	for _, seed := range selectedSeeds() {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			p := generate(seed).only(*onlySteps)
			t.Log(p)
			failure := run(t, p)
			if failure == nil {
				return
			}
			t.Error(failure)
			if *shouldShrink {
				p, failure = shrink(p, failure, func(p program) *mismatch { return run(t, p) })
				t.Errorf("the shortest program that fails is %v\n%v", p, failure)
			}
		})
	}
}

func selectedSeeds() (seeds []uint64) {
	if *firstSeed == 0 && *seedCount == 1 {
		return fixedSeeds
	}
	for n := range *seedCount {
		seeds = append(seeds, max(1, *firstSeed)+n)
	}
	return seeds
}

// run executes a program up to its first mismatch, which it returns.
func run(t *testing.T, p program) (failure *mismatch) {
	completed := t.Run("run", func(t *testing.T) {
		nodetest.Bubble(t, func(t *testing.T) {
			twins := startPair(t, p)
			for _, s := range p.steps {
				failure = twins.perform(s)
				if failure != nil {
					failure.step = s
				}
				if failure != nil || t.Failed() {
					return
				}
			}
		})
	})
	if !completed {
		return &mismatch{kind: "error", lines: []string{"a cluster or a client has failed; see above"}}
	}
	return failure
}

// pair runs two twins in lockstep. Each operation starts at the same instant in both, and the plain
// twin waits during a change, so both see the same time pass.
type pair struct {
	settings
	plain, changed *twin

	started                   time.Time
	lastOperation, lastChange time.Time     // when they ended
	lastExpiry                time.Time     // when retention last ended deleting records
	lossSampled               time.Time     // by when the monitor has seen a loss that a group has passed
	skew                      time.Duration // the most by which an event can be later in one twin
}

func startPair(t *testing.T, p program) *pair {
	var store objectstore.Store
	if slices.ContainsFunc(p.steps, func(s step) bool { return s.name == restoreBackup }) {
		store = storetest.NewMemory()
	}
	plain := startTwin(t, 1, p.settings, nil)
	changed := startTwin(t, p.brokers, p.settings, store)
	return &pair{settings: p.settings, plain: plain, changed: changed, started: time.Now()}
}

func (p *pair) perform(s step) *mismatch {
	p.changed.history[s.name] = true
	switch s.role {
	case isChange:
		p.idleUntil(p.lossSampled)
		if s.name == useStandby {
			p.awaitCompaction(s.name)
		}
		p.disturb(s.do)
		return nil
	case isQuietPoint:
		return p.quietPoint()
	case isOperation:
		p.changed.growTopics()
	}
	p.plain.history[s.name] = true
	p.idleUntil(p.timersEnd())
	p.awaitCompaction(s.name)
	failure := p.compare(s.do)
	p.lastOperation = p.timersEnd()
	if s.name == expire {
		p.lastExpiry = time.Now()
	} else { // the manual says that a loss can be missed if a group moves on and its leader changes before a sample
		p.lossSampled = p.lastExpiry.Add(p.lagRefresh)
	}
	return failure
}

// disturb applies a change. One that takes no time has not involved the brokers.
func (p *pair) disturb(change func(*twin)) {
	began := time.Now()
	hasTimers := p.timersEnd().After(began)
	change(p.changed)
	if time.Since(began) == 0 {
		return
	}
	p.both((*twin).keepMembersAlive)
	p.lastChange = time.Now()
	if began.Before(p.atRest()) { // a broker's downtime may not count toward a verdict
		p.lastOperation = time.Now()
	}
	if hasTimers || p.changed.hasShortLeases { // a new leader extends the leases that it finds
		time.Sleep(p.lagRefresh) // by when it has loaded them
		p.changed.startTimer()
		p.skew = max(p.skew, p.timersEnd().Sub(began))
		p.lastOperation = p.timersEnd()
	}
}

// quietPoint waits until no status can change any more, and compares them all. Only operations
// affect a status, so if the last one is long past, a change must not even interrupt the alerts.
// The manual states one delay: a job that holds back a partition can take lag-stop-most to be flagged again.
func (p *pair) quietPoint() *mismatch {
	p.changed.growTopics()
	p.awaitCompaction("")
	p.disturb((*twin).heal)
	if p.lastChange.After(p.atRest()) {
		p.idleUntil(p.lastChange.Add(alertGap))
		if failure := p.compare((*twin).observeAlerts); failure != nil {
			return failure
		}
		if p.plain.hasAwaitedJob() {
			p.idleUntil(p.lastChange.Add(p.lagStopMost() + p.timeToSample()))
		}
	}
	p.idleUntil(later(p.atRest(), time.Now().Add(p.timeToSample())))
	return p.compare((*twin).observe)
}

// awaitCompaction waits for the passes that idempotency keys have postponed, once a key may be gone. The
// manual says that a replica tries again after idempotency-window, or sooner if it restarts. While the keys
// are there, the program goes on, and so checks that no twin compacts them. A pass stops at the segment of
// the first key, however, and the copy that a new replica makes can have other segments. A standby gets no
// postponed pass at all: it compacts its own copy, under the settings that the topic has by then.
func (p *pair) awaitCompaction(nextStep string) {
	const longestStep = 3 * time.Minute
	mayHaveExpired := time.Since(p.started) > idempotencyWindow-longestStep
	blocksNextPass := p.changed.history[expire] && nextStep == compactOnce // its own records are gone
	hasOtherSegments := p.changed.history[scale] || p.changed.history[replaceDisk]
	mayDiffer := mayHaveExpired || p.changed.history[deleteSome] || blocksNextPass || hasOtherSegments || nextStep == useStandby
	if !p.changed.history[compactOnce] || !mayDiffer {
		return
	}
	if hasOtherSegments { // a broker that returns with an old copy must first learn of the pass
		p.idleUntil(p.lastChange.Add(retentionPasses * data.RetainInterval))
	}
	deadline := time.Now().Add(idempotencyWindow + 2*data.RetainInterval)
	for p.plain.hasPendingCompaction() || p.changed.hasPendingCompaction() {
		if time.Now().After(deadline) {
			p.plain.t.Fatal("a compaction pass has waited for longer than idempotency-window")
		}
		p.idleUntil(time.Now().Add(10 * time.Second))
		p.lastOperation = time.Now()
	}
}

// atRest returns when the statuses stop changing.
func (p *pair) atRest() time.Time {
	workersMissed := p.changed.lastReceive.Add(p.timeToMissWorkers())
	return later(p.lastOperation.Add(p.timeToVerdict()), workersMissed)
}

// compare runs do on both twins, and compares the facts that it notes.
func (p *pair) compare(do func(*twin)) *mismatch {
	p.both(func(w *twin) {
		w.facts = facts{}
		do(w)
		w.finished = time.Now()
	})
	p.skew = max(p.skew, p.plain.finished.Sub(p.changed.finished).Abs())
	tolerance := p.skew + p.lagRefresh + data.RetainInterval
	return comparison{p.plain.facts, p.changed.facts, p.changed.history, p.plain.gaps, tolerance}.mismatch()
}

func (p *pair) both(do func(*twin)) {
	var running sync.WaitGroup
	running.Go(func() { do(p.plain) })
	running.Go(func() { do(p.changed) })
	running.Wait()
}

func (p *pair) idleUntil(end time.Time) {
	const heartbeatInterval = 5 * time.Second
	for time.Now().Before(end) {
		time.Sleep(min(time.Until(end), heartbeatInterval))
		p.both((*twin).keepMembersAlive)
	}
}

// timersEnd returns the time, now or later, from which no short delay or lease is pending.
func (p *pair) timersEnd() time.Time {
	return later(time.Now(), later(p.plain.timersEnd, p.changed.timersEnd))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
