//go:build integration

package health

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
)

const (
	// patience is how long any operation of a bystander may take, with its retries.
	patience = 5 * time.Second
	// retryDelay is the pause of a bystander after a failure.
	retryDelay = 250 * time.Millisecond

	// everyone is a key of nuisance.waits, for a failover.
	everyone = "everyone"
	// untilCured is a value of nuisance.waits.
	untilCured = time.Duration(math.MaxInt64 / 4)
)

// recordValue matches the value of a bystander's record, which is a JSON string.
var recordValue = regexp.MustCompile(`bystander/[a-z-]+/[0-9]+`)

// progress runs the bystanders in rounds. In each round, every producer writes a record, and every
// consumer must receive those of its topic. A round ends when nobody owes an operation, except those
// who may wait. An operation that takes longer than patience uses up its bystander's allowance, and
// the test fails if none is left.
type progress struct {
	s      *scene
	salt   uint32 // of the keys
	cancel context.CancelFunc
	done   chan struct{}

	mu         sync.Mutex
	accounts   []*account
	rounds     int // that have ended
	awaited    int // the count of rounds for which the test waits
	phase      string
	phaseBegan time.Time
	strict     bool // no attempt may fail
	stopped    bool // a bystander has stopped
}

// An account has the operations of one bystander.
type account struct {
	bystander
	p *progress

	owed      map[string]time.Time // since when each record is due to be written or received
	received  map[string]bool
	finished  int
	allowance time.Duration
	lastError error
}

// startBystanders returns once each of them has finished an operation.
func (s *scene) startBystanders() *progress {
	p := &progress{s: s, salt: s.rng.Uint32(), done: make(chan struct{})}
	for _, b := range append(s.newBystanders(), s.guests...) {
		a := &account{bystander: b, p: p, owed: map[string]time.Time{}, received: map[string]bool{}}
		a.allowance = time.Minute // to connect, and to join a group
		p.accounts = append(p.accounts, a)
	}
	for _, a := range p.accounts {
		if a.consume != nil {
			s.bystanders.run(func() { a.keepConsuming(s.bystanders.ctx) })
		}
	}
	p.beginPhase("progress before any nuisance")
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(s.bystanders.ctx)
	s.progress = p
	go p.run(ctx)
	p.awaitRounds(1)
	p.endAllowances()
	return p
}

func (p *progress) stop() {
	p.cancel()
	<-p.done
}

func (p *progress) run(ctx context.Context) {
	defer close(p.done)
	const step = 100 * time.Millisecond
	for {
		began := time.Now()
		p.beginRound()
		for hasEnded := false; !hasEnded; hasEnded = p.endRound(step) {
			if !wait.Sleep(ctx, step) {
				return
			}
		}
		for time.Since(began) < p.interval() {
			if !wait.Sleep(ctx, step) {
				return
			}
		}
	}
}

// interval returns the least time from the start of one round to the next. Rounds that nobody awaits
// become rarer as a phase lasts, so that a long nuisance costs little more than a short one.
func (p *progress) interval() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rounds < p.awaited {
		return time.Second
	}
	return min(max(time.Second, time.Since(p.phaseBegan)/5), 20*time.Second)
}

func (p *progress) beginRound() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.accounts {
		if a.produce == nil || len(a.owed) > 0 {
			continue
		}
		value := fmt.Sprintf("bystander/%s/%d", a.name, p.rounds)
		key := a.key
		if key == "" {
			key = fmt.Sprint(p.salt, "-", a.name, "-", p.rounds)
		}
		a.owed[value] = time.Now()
		p.s.bystanders.run(func() { a.write(p.s.bystanders.ctx, key, value) })
	}
}

// endRound charges the time that has elapsed to those who are late, and reports whether the round has ended.
func (p *progress) endRound(elapsed time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	hasEnded := true
	for _, a := range p.accounts {
		if len(a.owed) == 0 || a.allowance > untilCured/2 {
			continue
		}
		hasEnded = false
		if a.longestWait() <= patience {
			continue
		}
		a.allowance -= elapsed
		if a.allowance < 0 {
			p.s.t.Errorf("%s, after %v: %v", p.phase, time.Since(p.phaseBegan), a.describeWait())
			p.stopped = true
			a.allowance = untilCured // report it once
		}
	}
	if hasEnded {
		p.rounds++
	}
	return hasEnded
}

func (p *progress) beginPhase(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.phase = name
	p.phaseBegan = time.Now()
}

// allow applies the waits of a nuisance.
func (p *progress) allow(n nuisance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.strict = n.strict && p.s.isAlone
	for name, d := range n.waits {
		isBystander := slices.ContainsFunc(p.accounts, func(a *account) bool { return a.name == name })
		isFailover := name == everyone && d != untilCured
		if !isBystander && !isFailover {
			p.s.t.Fatalf("%s may not let %q wait for %v", n.name, name, d)
		}
	}
	for _, a := range p.accounts {
		a.allowance = min(a.allowance+n.waits[a.name]+n.waits[a.like]+n.waits[everyone], untilCured)
	}
}

func (p *progress) endAllowances() {
	p.beginPhase("progress without a nuisance")
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.accounts {
		a.allowance = 0
	}
}

func (p *progress) checkNobodyWaits() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var waits []error
	for _, a := range p.accounts {
		if len(a.owed) > 0 {
			waits = append(waits, a.describeWait())
		}
	}
	return errors.Join(waits...)
}

func (p *progress) awaitRounds(n int) {
	p.mu.Lock()
	last := p.rounds + n
	p.awaited = last
	p.mu.Unlock()
	for ; p.endedRounds() < last; time.Sleep(retryDelay) {
		p.endTestIfStopped()
	}
	p.endTestIfStopped()
}

func (p *progress) endedRounds() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rounds
}

func (p *progress) awaitTime(end time.Time) {
	for ; time.Now().Before(end); time.Sleep(time.Second) {
		p.endTestIfStopped()
	}
}

// endTestIfStopped does nothing before the bystanders have started.
func (p *progress) endTestIfStopped() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		p.s.t.FailNow()
	}
}

// write repeats a write until it is acknowledged. The topic's consumers then owe the record.
func (a *account) write(ctx context.Context, key, value string) {
	for {
		err := a.produce(ctx, key, `"`+value+`"`)
		if err == nil {
			break
		}
		if !a.pauseAfter(ctx, err) {
			return
		}
	}
	a.p.mu.Lock()
	defer a.p.mu.Unlock()
	delete(a.owed, value)
	a.finished++
	for _, reader := range a.p.accounts {
		readsIt := reader.consume != nil && reader.topic == a.topic && (reader.key == "" || reader.key == key)
		if readsIt && !reader.received[value] {
			reader.owed[value] = time.Now()
		}
	}
}

func (a *account) keepConsuming(ctx context.Context) {
	for ctx.Err() == nil {
		if err := a.consume(ctx, a.receive); err != nil {
			a.pauseAfter(ctx, err)
		}
	}
}

// receive finds the bystanders' records in a value or in a whole response.
func (a *account) receive(text string) {
	a.p.mu.Lock()
	defer a.p.mu.Unlock()
	for _, value := range recordValue.FindAllString(text, -1) {
		a.received[value] = true
		a.finished++
		delete(a.owed, value)
	}
}

// pauseAfter records a failed attempt, and reports whether the run continues.
func (a *account) pauseAfter(ctx context.Context, err error) bool {
	if ctx.Err() != nil {
		return false
	}
	a.p.mu.Lock()
	a.lastError = err
	if a.p.strict && !a.p.stopped {
		a.p.s.t.Errorf("%s: an attempt of %s has failed: %v", a.p.phase, a.name, err)
		a.p.stopped = true
	}
	a.p.mu.Unlock()
	return wait.Sleep(ctx, retryDelay)
}

func (a *account) longestWait() (longest time.Duration) {
	for _, due := range a.owed {
		longest = max(longest, time.Since(due))
	}
	return longest
}

func (a *account) describeWait() error {
	return fmt.Errorf("%s has stopped after %d operations: it has waited %v for %d more; last error: %v",
		a.name, a.finished, a.longestWait(), len(a.owed), a.lastError)
}
