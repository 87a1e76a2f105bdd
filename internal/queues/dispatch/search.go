package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// electionWait is how long a search tries to hear from every leader.
	electionWait  = 3 * time.Second
	retryInterval = 50 * time.Millisecond
	// lateWait is how long, after its deadline, a search waits for the responses of slow leaders.
	lateWait = 8 * time.Second
	// resolveInterval is how often a waiting search looks for the topics that it has passed over.
	resolveInterval = time.Second
)

var (
	errLeaderless = fmt.Errorf("%w: a partition of the topic has no reachable leader", topology.ErrUnavailable)
	errSlow       = fmt.Errorf("%w: the leader of a partition is slow to respond", topology.ErrUnavailable)
)

// Request is a receive.
type Request struct {
	Waiter
	Wait time.Duration
	// Create lets calls create the queue, until some leader has served one (Q8).
	Create bool
	// AckedAt holds the sources at which the receive acknowledges jobs, which may free others.
	AckedAt []Source
	// Resolve returns the current state of the topics, highest priority first.
	Resolve func(context.Context) []Topic
	// Lease asks one source for jobs. Calls may overlap, and may outlast the search. The receiver must keep
	// the jobs of the first one that has any, and release all others.
	Lease func(ctx context.Context, source Source, create bool) Reply
}

// Topic is one of the topics of a Request.
type Topic struct {
	Key
	Err     error // why it cannot be used; only Key.Topic is then set
	Leaders []topology.Ordinal
	Led     []int // the number of partitions, for each of Leaders
	// Leaderless means that a partition has none of Leaders.
	Leaderless bool
}

// Reply is the outcome of Request.Lease.
type Reply struct {
	GotJobs bool
	Head    int64         // the latest append time of the jobs, in Unix ms
	Took    time.Duration // to lease them, without a release of surplus ones

	// Without jobs:
	Led    int // partitions that have none
	Paused bool
	Err    error
}

// Result is what a search has learned, apart from jobs.
type Result struct {
	Paused bool
	// Skipped names the topics that do not exist, or that the queue does not read. With jobs, it also
	// names the higher topics of which some leader was missing, slow or unable to respond.
	Skipped []string
}

// search is a Request in progress. It goes in rounds, and waits in the lines of its sources between them.
// Only one goroutine uses it.
type search struct {
	d *Dispatcher
	Request
	// trusting means that a watch counts as its leader's word that it has no job. A receive that neither
	// waits nor acknowledges asks everyone, so it finds every job that was confirmed before it began.
	trusting bool
	deadline time.Time // of Wait

	replies chan sourceReply
	ended   chan struct{}
	pending []Source // whose replies are still to come

	// closing means that the wait is over. From then on each leader is asked until it has responded once,
	// and after that it is heard only through its line.
	closing bool
	heard   []Source

	gotJobs   bool
	overtaken []string // see sourceReply
	fatal     error

	// Of the current round:
	topics   []Topic
	live     []topology.Ordinal // nil until it is needed
	unusable map[string]error   // by topic
	failure  error              // why some partition may have jobs after all
	failed   []string           // the topics of such partitions
	ready    []sourceReply      // of probes that found a reason to ask
	paused   bool
}

type sourceReply struct {
	Source
	Reply
	expected int  // Reply.Led, or 0 after a wakeup
	mustAsk  bool // a probe has found jobs, or an error that a call for leases may repair
	// overtaken names the higher topics that may have had jobs when a call for leases began.
	overtaken []string
}

// Search calls r.Lease until it gets jobs. It returns nil without any only if every partition's leader had
// none (Q3). It fails if it can use none of the topics.
func (d *Dispatcher) Search(ctx context.Context, r Request) (Result, error) {
	s := &search{d: d, Request: r, trusting: r.Wait > 0 || len(r.AckedAt) > 0}
	err := s.run(ctx)
	if s.ended != nil {
		close(s.ended)
	}
	result := Result{Paused: s.paused && !s.gotJobs}
	for _, t := range s.topics {
		if isPermanent(s.unusable[t.Topic]) || slices.Contains(s.overtaken, t.Topic) {
			result.Skipped = append(result.Skipped, t.Topic)
		}
	}
	return result, err
}

func (s *search) run(ctx context.Context) error {
	began := time.Now()
	deadline := began.Add(s.Wait)
	s.deadline = deadline
	var woken *Wakeup
	for {
		changed := s.d.cfg.Cluster.Changed()
		draining := isClosed(s.Draining)
		mayWait := time.Now().Before(deadline) && !draining
		s.closing = !mayWait
		isComplete := s.closing && woken == nil // the round hears from every leader
		if ctx.Err() == nil && !s.isOver() {
			s.round(ctx, woken)
		}
		if woken != nil {
			woken.Done(s.gotJobs)
		}

		until := deadline
		switch {
		case s.gotJobs:
			return nil
		case s.fatal != nil:
			return s.fatal
		case ctx.Err() != nil:
			return ctx.Err()
		case !isComplete:
			if len(s.unusable) > 0 && time.Until(deadline) > resolveInterval {
				until = time.Now().Add(resolveInterval)
			}
		case s.failure == nil:
			return nil
		case len(s.pending) > 0 && time.Since(deadline) < lateWait:
			until = time.Now().Add(resolveInterval)
		case time.Since(began) > electionWait || draining:
			return fmt.Errorf("%w: %v", topology.ErrUnavailable, s.failure) // a lease without a worker expires
		default:
			until = time.Now().Add(retryInterval)
		}
		woken = s.wait(ctx, until, changed, !isComplete)
	}
}

func (s *search) isOver() bool { return s.gotJobs || s.fatal != nil }

// round looks for jobs, from the highest topic down to the lowest that may have any. It relies on no
// watch above that one, because a job whose offer is under way must not be overtaken.
func (s *search) round(ctx context.Context, woken *Wakeup) {
	s.begin(ctx, woken != nil)
	lowest := -1
	var candidates []int
	if woken != nil {
		lowest = slices.IndexFunc(s.topics, func(t Topic) bool { return t.Key == woken.Key })
	} else {
		lowest, candidates = s.lowestUnknown()
	}
	s.visitAbove(ctx, lowest, woken != nil)
	switch {
	case s.isOver() || lowest < 0:
	case woken != nil:
		s.ask(ctx, woken.Source, 0)
	default:
		s.visit(ctx, &s.topics[lowest], candidates, s.closing) // otherwise the lines probe
	}
	s.checkUsable()
}

// visitAbove looks for jobs in the topics above the one at the given index.
//
// A resume reaches a queue's topics one after another. If a lower one has woken the search while a higher
// one is still paused, the search spends its wait on that one.
func (s *search) visitAbove(ctx context.Context, lowest int, isWoken bool) {
	if lowest <= 0 {
		return
	}
	for {
		for i := 0; i < lowest && !s.isOver(); i++ {
			t := &s.topics[i]
			s.visit(ctx, t, s.candidates(t, false, !isWoken), true)
		}
		mayBeResuming := isWoken && s.paused && !s.closing
		mayWait := time.Now().Before(s.deadline) && !isClosed(s.Draining)
		if !mayBeResuming || !mayWait || s.isOver() {
			return
		}
		slept := wait.Sleep(ctx, retryInterval)
		if !slept {
			return
		}
		s.paused = false
	}
}

// begin starts a round. One that follows a wakeup remembers the topics that the queue does not read.
func (s *search) begin(ctx context.Context, isWoken bool) {
	s.topics = s.Resolve(ctx)
	s.live = nil
	s.failure = nil
	s.failed = nil
	if len(s.heard) == 0 {
		s.paused = false
	}
	maps.DeleteFunc(s.unusable, func(_ string, err error) bool {
		return !isWoken || !errors.Is(err, topology.ErrUnknownGroup)
	})
	for _, t := range s.topics {
		switch {
		case t.Err != nil:
			s.skip(t.Topic, t.Err)
		case t.Leaderless:
			s.fail(t.Topic, errLeaderless)
		}
	}
}

// fail records that some partition of a topic may have jobs that this round cannot get.
func (s *search) fail(topic string, err error) {
	s.failure = cmp.Or(s.failure, err)
	if !slices.Contains(s.failed, topic) {
		s.failed = append(s.failed, topic)
	}
}

// failedAbove returns the failed topics that have a higher priority than the given one.
func (s *search) failedAbove(topic string) (higher []string) {
	for _, t := range s.topics {
		if t.Topic == topic {
			break
		}
		if slices.Contains(s.failed, t.Topic) {
			higher = append(higher, t.Topic)
		}
	}
	return higher
}

func isAbsent(err error) bool {
	return errors.Is(err, topology.ErrUnknownTopic) || errors.Is(err, topology.ErrUnknownGroup)
}

// skip passes over a topic.
func (s *search) skip(topic string, err error) {
	if s.unusable == nil {
		s.unusable = map[string]error{}
	}
	s.unusable[topic] = err
	if !isAbsent(err) {
		s.fail(topic, err)
	}
}

// checkUsable ends a search that has passed over all of its topics.
func (s *search) checkUsable() {
	if s.isOver() || len(s.unusable) < len(s.topics) {
		return
	}
	for _, t := range s.topics {
		err := s.unusable[t.Topic]
		if s.fatal == nil || errors.Is(s.fatal, topology.ErrUnknownTopic) { // any other error says more
			s.fatal = err
		}
	}
}

// lowestUnknown returns the index of the lowest topic that may have jobs, or -1, and its candidates.
func (s *search) lowestUnknown() (int, []int) {
	for i := len(s.topics) - 1; i >= 0; i-- {
		candidates := s.candidates(&s.topics[i], s.trusting, true)
		if len(candidates) > 0 {
			return i, candidates
		}
	}
	return -1, nil
}

// candidates returns the indexes of the leaders of t that are worth a call.
func (s *search) candidates(t *Topic, skipWatched, skipHeard bool) (indexes []int) {
	if s.unusable[t.Topic] != nil {
		return nil
	}
	nearest := max(0, slices.Index(t.Leaders, s.d.cfg.Self))
	for i, leader := range t.Leaders {
		source := Source{t.Key, leader}
		watched, isSlow := s.d.lines.stateOf(source)
		isIdle := skipWatched && watched.Led >= t.Led[i] && !slices.Contains(s.AckedAt, source)
		mustCreate := s.Create && i == nearest // the queue may just have been deleted, which any leader knows
		switch {
		case slices.Contains(s.pending, source):
			s.fail(t.Topic, errSlow)
		case skipHeard && slices.Contains(s.heard, source):
		case !s.isLive(leader):
			s.fail(t.Topic, errLeaderless)
		case isIdle && !mustCreate:
			s.paused = s.paused || watched.Paused
		case isSlow && !s.hasOneSource():
			s.fail(t.Topic, errSlow)
		default:
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func (s *search) isLive(leader topology.Ordinal) bool {
	if leader == s.d.cfg.Self {
		return true
	}
	if s.live == nil {
		s.live = s.d.cfg.Cluster.Live()
	}
	return slices.Contains(s.live, leader)
}

func (s *search) hasOneSource() bool { return len(s.topics) == 1 && len(s.topics[0].Leaders) == 1 }

// visit asks the preferred one of some leaders of t for leases. With probing, it goes on to the others.
func (s *search) visit(ctx context.Context, t *Topic, candidates []int, probing bool) {
	if len(candidates) == 0 {
		return
	}
	leaders := make([]topology.Ordinal, len(candidates))
	for i, c := range candidates {
		leaders[i] = t.Leaders[c]
	}
	s.d.survey(ctx, t.Key, leaders)
	first := s.d.backlogs.firstLeader(t.Key, leaders)
	s.ask(ctx, Source{t.Key, leaders[first]}, t.Led[candidates[first]])
	if probing && s.mayContinue(t) {
		s.probeAll(ctx, t, slices.Delete(candidates, first, first+1))
	}
}

func (s *search) mayContinue(t *Topic) bool { return !s.isOver() && s.unusable[t.Topic] == nil }

// probeAll probes some leaders of t at once, and asks those that have jobs in the order of their responses.
func (s *search) probeAll(ctx context.Context, t *Topic, candidates []int) {
	if len(candidates) == 0 {
		return
	}
	s.ready = nil
	r := probeRequest{Key: t.Key, Want: s.Jobs, Watch: s.trusting, Principal: s.Principal}
	var probed []Source
	for _, i := range candidates {
		source := Source{t.Key, t.Leaders[i]}
		expected := t.Led[i]
		probed = append(probed, source)
		s.start(source, func(ctx context.Context) sourceReply {
			result, err := s.d.lines.probe(ctx, source.Leader, r)
			reply := Reply{Led: result.Led, Paused: result.Paused, Err: err}
			return sourceReply{Source: source, Reply: reply, expected: expected, mustAsk: result.Ready > 0 || isPermanent(err)}
		})
	}

	giveUp := time.Now().Add(Patience)
	for s.mayContinue(t) {
		if len(s.ready) > 0 {
			next := s.ready[0]
			s.ready = s.ready[1:]
			if next.Key == t.Key { // otherwise it is late
				s.ask(ctx, next.Source, next.expected)
			}
			continue
		}
		if !slices.ContainsFunc(probed, s.isPending) || !s.awaitReply(t.Topic, giveUp) {
			return
		}
	}
}

// ask asks a source for leases. If there are other sources, it waits for a limited time, and the reply
// is recorded whenever it comes.
func (s *search) ask(ctx context.Context, source Source, expected int) {
	if s.isPending(source) {
		s.fail(source.Topic, errSlow)
		return
	}
	create := s.Create
	overtaken := s.failedAbove(source.Topic)
	lease := func() sourceReply {
		reply := s.Lease(ctx, source, create)
		if reply.GotJobs {
			s.d.pace.observe(source.Leader, reply.Took)
		} else {
			reply.Head = noHead
		}
		s.d.backlogs.observe(source.Key, source.Leader, reply.Head)
		return sourceReply{Source: source, Reply: reply, expected: expected, overtaken: overtaken}
	}
	if s.hasOneSource() && len(s.pending) == 0 {
		s.record(lease())
		return
	}
	s.start(source, func(context.Context) (reply sourceReply) {
		growStack()
		s.d.lines.track(source, func(*line) { reply = lease() })
		return reply
	})
	giveUp := time.Now().Add(s.d.pace.patience(source.Leader))
	for !s.isOver() && s.isPending(source) {
		if !s.awaitReply(source.Topic, giveUp) {
			return
		}
	}
}

// growStack gives a new goroutine the stack that a call for leases needs. The runtime would otherwise
// double it several times during the call, and adjust dozens of frames each time.
//
//go:noinline
func growStack() {
	var frame [8 << 10]byte
	runtime.KeepAlive(&frame)
}

// start makes a call in the background. A search has at most one in flight for each source.
func (s *search) start(source Source, run func(context.Context) sourceReply) {
	if s.replies == nil {
		s.replies = make(chan sourceReply)
		s.ended = make(chan struct{})
	}
	started := s.d.cfg.Start(func(ctx context.Context) {
		select {
		case s.replies <- run(ctx):
		case <-s.ended:
		}
	})
	if started {
		s.pending = append(s.pending, source)
	} else {
		s.fatal = topology.ErrShuttingDown
	}
}

func (s *search) isPending(source Source) bool { return slices.Contains(s.pending, source) }

// awaitReply records the next reply, or returns false at giveUp, when it takes topic to be slow.
func (s *search) awaitReply(topic string, giveUp time.Time) bool {
	select {
	case reply := <-s.replies:
		s.record(reply)
		return true
	case <-time.After(time.Until(giveUp)):
		s.fail(topic, errSlow)
		return false
	}
}

func (s *search) record(r sourceReply) {
	s.pending = slices.DeleteFunc(s.pending, func(source Source) bool { return source == r.Source })
	switch {
	case r.GotJobs:
		s.gotJobs = true
		s.overtaken = r.overtaken
	case r.mustAsk:
		s.ready = append(s.ready, r)
	case isAbsent(r.Err):
		s.skip(r.Topic, r.Err)
	case isPermanent(r.Err):
		s.fatal = r.Err
	case r.Err != nil:
		s.fail(r.Topic, r.Err)
	case r.Led < r.expected:
		s.fail(r.Topic, errLeaderless)
	default:
		s.recordEmpty(r)
	}
}

func (s *search) recordEmpty(r sourceReply) {
	s.paused = s.paused || r.Paused
	if r.Led > 0 {
		s.Create = false // if the queue is missing from now on, someone has removed it
	}
	if s.closing && r.expected > 0 {
		s.heard = append(s.heard, r.Source)
	}
}

// wait stands in the lines of the usable topics, and returns nil unless one of them wakes it. A late reply
// also ends the wait, and so does a drain if the wait is optional.
func (s *search) wait(ctx context.Context, until time.Time, changed <-chan struct{}, isOptional bool) *Wakeup {
	if !time.Now().Before(until) {
		return nil
	}
	var sources []Source
	for _, t := range s.topics {
		if s.unusable[t.Topic] != nil {
			continue
		}
		for _, leader := range t.Leaders {
			sources = append(sources, Source{t.Key, leader})
		}
	}
	var draining <-chan struct{}
	if isOptional {
		draining = s.Draining
	}
	place := s.d.lines.join(s.Waiter, sources)
	select {
	case woken := <-place.woken:
		return &woken
	case reply := <-s.replies:
		s.record(reply)
	case <-time.After(time.Until(until)):
	case <-changed:
	case <-draining:
	case <-ctx.Done():
	}
	if woken, ok := s.d.lines.leave(place); ok {
		return &woken
	}
	return nil
}
