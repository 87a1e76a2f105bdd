package consuming

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// polled is what a poll yields.
type polled struct {
	outcome  core.PollOutcome
	ack      core.AckResult
	id       string          // names the answer, for ack
	answer   *answer         // with records only
	body     *fetch.Response // with records only; to be released
	damaged  []core.LostRange
	waited   time.Duration
	moreSoon bool // the wait was used up, so asking again at once is fine
	moved    bool // the wait was not used up: others are to be asked now
	number   uint64

	reassigned bool // the wait was not used up: the client is to hear that its partitions are others now
}

// writeGrace is how long a poll or commit waits for the answer before it to be written to its end. A client that has read it all
// may be faster with its next request than the goroutine that wrote it.
const writeGrace = time.Second

// poll settles the open answer of ses as q.ack says and gathers the next one in q.encoding, waiting for
// records up to q.wait. The caller writes the answer and then calls answered.
//
// Errors: ErrNotRegistered when the session ends meanwhile, those of ctx, and those that keep positions or records from
// being read.
func (s *Service) poll(ctx context.Context, ses *session, q *pollQuery) (polled, error) {
	number, err := s.enterGate(ctx, ses)
	if errors.Is(err, errSuperseded) {
		return polled{outcome: core.PollSuperseded}, nil
	}
	if err != nil {
		return polled{}, err
	}
	defer func() { <-ses.gate }()
	p := polled{number: number}
	if p.ack, err = s.settle(ctx, ses, q.Ack); err != nil {
		return polled{}, err
	}
	w := waiter{s: s, ses: ses, number: number, until: s.cfg.Now().Add(q.Wait)}
	defer w.end()
	var assigned uint64
	if q.Local && q.Wait > 0 {
		assigned = s.assignmentOf(ses)
	}
	for {
		w.begin(q.Wait > 0)
		p.outcome, err = s.gather(ctx, ses, number, q, &p)
		most := q.Wait
		switch {
		case err != nil || q.Wait == 0:
		case p.outcome == core.PollEmpty || p.outcome == core.PollUnassigned:
			p.moved = q.moved != nil && q.moved()
		case p.outcome == core.PollNotLeader && q.patient:
			p.moved = q.moved()
			most = askAgain
		default:
			most = 0
		}
		if err != nil || most == 0 || p.moved {
			break
		}
		if q.Local && s.assignmentOf(ses) != assigned {
			p.outcome, p.reassigned = core.PollEmpty, true
			break
		}
		var again bool
		if again, p.outcome, err = w.sleep(ctx, p.outcome, most); !again || err != nil {
			break
		}
	}
	p.waited = w.waited
	if err == nil && p.outcome != core.PollSuperseded {
		p.id = ses.pollID(number)
		ses.answers(number, p.outcome == core.PollRecords)
	}
	p.moreSoon = q.Wait > 0 && p.outcome == core.PollEmpty && !p.moved || p.reassigned
	return p, err
}

// errSuperseded means that a newer poll of the session has come.
var errSuperseded = errors.New("a newer poll of the consumer has come")

// enterGate lets the newest poll of ses in: an older one that waits ends now. It returns the number of this poll.
// errSuperseded when a newer one was faster: it must not give back what that one has delivered.
func (s *Service) enterGate(ctx context.Context, ses *session) (number uint64, err error) {
	if ctx.Err() != nil { // who asked has given it up, and may have polled elsewhere since
		return 0, ctx.Err()
	}
	g := ses.group
	g.mu.Lock()
	if !ses.inTurn(ctx) {
		g.mu.Unlock()
		return 0, errSuperseded
	}
	ses.polls++
	number = ses.polls
	if ses.sleeping {
		ses.signal()
	}
	g.mu.Unlock()
	select {
	case ses.gate <- struct{}{}:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if !ses.isNewest(number) {
		<-ses.gate
		return 0, errSuperseded
	}
	return number, nil
}

// settle commits the open answer of ses or gives it back, as ack says.
func (s *Service) settle(ctx context.Context, ses *session, ack core.Ack) (core.AckResult, error) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if ack.Kind == core.AckLast {
		if err := ses.awaitOpen(ctx); err != nil {
			return "", err
		}
	}
	s.reassignOpen(ses)
	if ses.gone {
		return "", core.ErrNotRegistered
	}
	ses.lost = false
	a := ses.open
	if ack.Kind == core.AckID {
		a = ses.openAnswer(ack.ID)
	}
	defer ses.keepAhead(ack.Prefetched)
	defer s.countRestart(ses, ack)
	switch {
	case ack.Kind == core.AckID && a != nil, ack.Kind == core.AckLast && a != nil && a.reached(core.CallerFrom(ctx).Conn):
		s.noteAck(ctx, ses)
		if refused, _ := s.commitOpen(ses, a, offsets.ByPoll); len(refused) > 0 {
			return core.AckPartial, nil
		}
		return core.AckCommitted, nil
	case ack.Kind == core.AckID:
		switch n := ses.numberOf(ack.ID); {
		case n == 0:
			return core.AckUnknown, nil
		case n == ses.empty && len(ses.answersOpen()) == 0:
			return core.AckCommitted, nil // it had nothing
		case n == ses.empty, n == ses.committed:
			return core.AckRepeated, nil
		case ses.answerWith(ack.ID) != nil:
			return core.AckPartial, nil // it is committed with those that it was put together with
		}
		return core.AckUnknown, nil
	default:
		return "", nil
	}
}

// awaitOpen gives the open answer of ses some time to reach the client, whose next request may be faster than what tells of
// that. Only the end of ctx is an error. The caller holds group.mu, which is released meanwhile.
func (ses *session) awaitOpen(ctx context.Context) error {
	g := ses.group
	if a := ses.open; a != nil && a.state == writing {
		g.mu.Unlock()
		err := waitDone(ctx, a.done, writeGrace)
		g.mu.Lock()
		if err != nil {
			return err
		}
	}
	if a := ses.open; a != nil && a.state == written && !a.relayed && !a.stale && !a.reached(core.CallerFrom(ctx).Conn) {
		g.mu.Unlock()
		a.waitReached(ctx, receiveGrace)
		g.mu.Lock()
	}
	return nil
}

// receiveGrace is how long a poll or commit over another connection waits for the client's machine to confirm the answer before it:
// confirmations may be put off for 40 ms, and longer by slow networks.
const receiveGrace = 300 * time.Millisecond

// waitReached waits until the connection of a, which is written, has handed over all of it, at most for d.
func (a *answer) waitReached(ctx context.Context, d time.Duration) {
	end := time.NewTimer(d)
	defer end.Stop()
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for !a.conn.Received() {
		select {
		case <-look.C:
		case <-end.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// answers notes the number of the answer that a poll gives.
func (ses *session) answers(number uint64, records bool) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.empty = 0
	if !records {
		ses.empty = number
	}
}

// waitDone waits for done, at most for d. Only the end of ctx is an error.
func waitDone(ctx context.Context, done <-chan struct{}, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-done:
	case <-t.C:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// gather puts records of the partitions that ses owns into p.body, and makes them its open answer. Without records there
// is no body: a poll that waits holds no buffer.
func (s *Service) gather(ctx context.Context, ses *session, number uint64, q *pollQuery, p *polled) (core.PollOutcome, error) {
	for _, sub := range ses.unboundSubs() {
		if err := s.bindIfNew(ctx, sub); err != nil {
			return core.PollEmpty, err
		}
	}
	var err error
	queueErr := s.reader.Memory.Run(ctx, func(mem *fetch.Reservation) bool {
		p.outcome, err = s.gatherInto(ctx, ses, number, q, fetch.NewResponse(q.Encoding), mem, p)
		return err != nil || !mem.Starved() || p.outcome == core.PollRecords || p.outcome == core.PollSuperseded
	})
	return p.outcome, errors.Join(err, queueErr)
}

// gatherInto is one attempt of gather. It releases body and mem unless it finds records.
func (s *Service) gatherInto(ctx context.Context, ses *session, number uint64, q *pollQuery, body *fetch.Response, mem *fetch.Reservation, p *polled) (core.PollOutcome, error) {
	c := newCollector(s, ses, number, body, q, mem)
	c.answer.conn, c.answer.relayed, c.answer.by, c.answer.given = core.CallerFrom(ctx).Conn, fromPeer(ctx), peerOf(ctx), s.cfg.Now()
	c.answer.stale = ses.explicit.Load()
	defer func() {
		c.release()
		if p.answer != nil {
			p.body = body
		} else {
			body.Release()
		}
	}()
	c.collect(ctx)
	p.damaged = slices.Compact(append(p.damaged, c.damaged...))
	var err error
	p.answer, p.outcome, err = c.end(ctx)
	return p.outcome, err
}

// bindIfNew binds sub if its topic has come to exist since it was registered for.
func (s *Service) bindIfNew(ctx context.Context, sub *subscription) error {
	if _, ok := s.cfg.Topics.Lookup(sub.name); !ok {
		return nil
	}
	return s.bind(ctx, sub)
}

// answered notes whether an answer was written to its end. If not, its records are given back.
func (s *Service) answered(ses *session, a *answer, complete bool) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if complete {
		a.state = written
	} else if ses.open == a {
		ses.open = nil
		ses.giveBackOne(a)
		ses.wakeSiblings()
	}
	close(a.done)
}

// stillLeading checks the lease of all that a holds, just before it is written (P8).
func (s *Service) stillLeading(a *answer) error {
	for i := range a.deliveries {
		d := &a.deliveries[i]
		v, err := s.serve(d.start)
		if err == nil && v != d.cursor.version {
			err = topology.ErrNotLeader
		}
		if err != nil {
			return fmt.Errorf("deliver %s/%d: %w", d.sub.name, d.partition, err)
		}
	}
	return nil
}

// waiter lets a poll wait for records.
type waiter struct {
	s       *Service
	ses     *session
	number  uint64
	until   time.Time
	waiting bool
	waited  time.Duration
}

// begin announces that a poll will wait unless it finds something. It comes before the poll looks, so that an advance
// after the look is noticed.
func (w *waiter) begin(waits bool) {
	if !waits || w.waiting {
		return
	}
	w.waiting = true
	g := w.ses.group
	g.waiting.Add(1)
	g.mu.Lock()
	w.ses.sleeping = true
	g.mu.Unlock()
}

func (w *waiter) end() {
	if !w.waiting {
		return
	}
	w.waiting = false
	g := w.ses.group
	g.mu.Lock()
	w.ses.sleeping = false
	g.mu.Unlock()
	g.waiting.Add(-1)
}

// sleep waits until something may have come, and no longer than for most. again is false when the poll ends, with the
// outcome returned.
func (w *waiter) sleep(ctx context.Context, now core.PollOutcome, most time.Duration) (again bool, _ core.PollOutcome, err error) {
	started := w.s.cfg.Now()
	rest := w.until.Sub(started)
	if rest <= 0 {
		return false, now, nil
	}
	t := time.NewTimer(min(rest, most))
	defer t.Stop()
	defer func() { w.waited += w.s.cfg.Now().Sub(started) }()
	select {
	case <-w.ses.wake:
		g := w.ses.group
		g.mu.Lock()
		defer g.mu.Unlock()
		switch {
		case w.ses.gone:
			return false, now, core.ErrNotRegistered
		case w.ses.polls != w.number:
			return false, core.PollSuperseded, nil
		}
		return true, now, nil
	case <-t.C:
		return most < rest, now, nil
	case <-core.CallerFrom(ctx).Draining:
		return false, core.PollDraining, nil
	case <-ctx.Done():
		return false, now, ctx.Err()
	}
}
