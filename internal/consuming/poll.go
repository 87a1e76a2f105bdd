package consuming

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/consuming/redelivery"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// dispatcher serves polls from the partitions that this broker leads.
type dispatcher struct {
	*env
	members    *membership
	commits    *committer
	binder     *binder
	redelivery *redelivery.Scheduler
}

// pollQuery is a clamped poll request with the hooks that the proxy needs.
type pollQuery struct {
	core.PollRequest
	leadersChanged  func() bool // reports that the set of leaders changed, which ends the wait; may be nil
	waitUnavailable bool        // keep waiting while local partitions are unavailable
	continues       uint64      // number of the poll that this one continues (respondAndFollow), or 0
}

// pollResult is the result of a local poll.
type pollResult struct {
	outcome        core.PollOutcome
	ack            core.AckResult
	id             string          // poll id
	response       *transfer       // with records only
	body           *fetch.Response // with records only; to be released
	damaged        []core.LostRange
	waited         time.Duration
	retryNow       bool // the client may poll again without a delay
	leadersChanged bool // the wait ended early because the leaders changed
	renewing       bool // a partition awaits the renewal of its lease
	number         uint64
	records        int

	reassigned  bool               // the wait ended early because the assignment changed
	unreachable []topology.Ordinal // see core.PollResult
}

// poll applies q.Ack and builds the next response, waiting up to q.Wait for records. The caller
// must call markWritten for a response with records, usually through respond.
//
// Errors: core.ErrNotRegistered if the session ends meanwhile, those of ctx, and read errors.
func (dp *dispatcher) poll(ctx context.Context, ses *session, q *pollQuery) (pollResult, error) {
	number, err := dp.enterGate(ctx, ses, q.continues)
	if errors.Is(err, errSuperseded) {
		return pollResult{outcome: core.PollSuperseded}, nil
	}
	if err != nil {
		return pollResult{}, err
	}
	defer func() { <-ses.gate }()
	p := pollResult{number: number, outcome: core.PollEmpty}
	w := waiter{dp: dp, ses: ses, number: number, until: dp.cfg.Now().Add(q.Wait)}
	w.begin(q.Wait > 0)
	defer w.end()
	ready := true
	if q.continues != 0 {
		ready = ses.keepOpen()
	} else if p.ack, err = dp.applyAck(ctx, ses, q.Ack); err != nil {
		return pollResult{}, err
	}
	var assigned uint64
	if q.Local && q.Wait > 0 {
		assigned = ses.assignmentHash()
	}
	for recheck := firstRecheck; ; ready = true {
		if q.Local && q.continues == 0 && dp.clusterGrew(ses) {
			p.outcome = core.PollNotLeader
			break
		}
		if ready {
			p.outcome, err = dp.gather(ctx, ses, number, q, &p)
		}
		limit := q.Wait
		switch {
		case err != nil || q.Wait == 0:
		case q.StreamStart != 0 && len(p.damaged) > 0:
			limit = 0 // a stream reports skipped records at once
		case slices.ContainsFunc(p.damaged, isRemoved):
			limit = 0 // further losses would not fit into the response
		case p.outcome == core.PollEmpty || p.outcome == core.PollUnassigned:
			p.leadersChanged = q.leadersChanged != nil && q.leadersChanged()
		case p.outcome == core.PollNotLeader && (q.waitUnavailable || q.Local || p.renewing):
			p.leadersChanged = q.leadersChanged != nil && q.leadersChanged()
			limit, recheck = recheck, min(2*recheck, pollRetryDelay)
		default:
			limit = 0
		}
		if err != nil || limit == 0 || p.leadersChanged {
			break
		}
		if q.Local && ses.assignmentHash() != assigned {
			p.outcome, p.reassigned = core.PollEmpty, true
			break
		}
		var again bool
		if again, p.outcome, err = w.sleep(ctx, p.outcome, limit); !again || err != nil {
			break
		}
	}
	p.waited = w.waited
	if err == nil && p.outcome != core.PollSuperseded {
		p.id = ses.deliveries.PollID(number)
		ses.group.mu.Lock()
		ses.deliveries.EndPoll(number, p.outcome == core.PollRecords)
		ses.group.mu.Unlock()
	}
	p.retryNow = q.Wait > 0 && p.outcome == core.PollEmpty && !p.leadersChanged || p.reassigned
	return p, err
}

func isRemoved(r core.LostRange) bool { return r.Removed }

// growthNotice is how long added brokers are announced. One response is not enough, because the client
// may be reading the list just then, from a broker that does not know them yet.
const growthNotice = 200 * time.Millisecond

// clusterGrew reports whether the polls of ses have just seen more brokers get ranges. A consumer that
// polls each broker directly is then told "not-leader", on which the Go client of every release
// reads the broker list again. Nothing else would lead it to the new brokers, because the old ones
// keep some of its partitions. The caller holds ses.gate.
func (dp *dispatcher) clusterGrew(ses *session) bool {
	if dp.cfg.ListedBrokers == nil {
		return false
	}
	before := ses.clusterSize
	// A broker can be listed before it runs, and can get ranges before the list here has it.
	ses.clusterSize = min(len(dp.cluster.Leaders.Replicas()), dp.cfg.ListedBrokers())
	now := dp.cfg.Now()
	if before > 0 && ses.clusterSize > before {
		ses.grewAt = now
	}
	return now.Sub(ses.grewAt) < growthNotice
}

// firstRecheck is a long poll's first pause before it retries an unavailable partition. A leader
// change wakes the poll, but a lease renewal does not.
const firstRecheck = 10 * time.Millisecond

var errSuperseded = errors.New("superseded by a newer poll")

// enterGate interrupts an older poll of ses, acquires ses.gate and returns this poll's number. It
// returns errSuperseded if a newer poll has arrived, whose deliveries this one must not release.
// A continuation is as old as the poll that it continues.
func (dp *dispatcher) enterGate(ctx context.Context, ses *session, continues uint64) (number uint64, err error) {
	if ctx.Err() != nil { // the client may have polled elsewhere since
		return 0, ctx.Err()
	}
	g := ses.group
	g.mu.Lock()
	if !ses.acceptSequence(ctx) || continues != 0 && continues != ses.polls {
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

// ackOnly applies an ack without reading. An ack by id bypasses the gate, so that a delayed poll,
// sent before the client had the response, cannot supersede it.
func (dp *dispatcher) ackOnly(ctx context.Context, ses *session, q core.Ack) (core.AckResult, error) {
	if q.Kind == core.AckID {
		return dp.applyAck(ctx, ses, q)
	}
	_, err := dp.enterGate(ctx, ses, 0)
	switch {
	case errors.Is(err, errSuperseded):
		return core.AckUnknown, nil
	case err != nil:
		return "", err
	}
	defer func() { <-ses.gate }()
	return dp.applyAck(ctx, ses, q)
}

// applyAck commits or releases the open responses of ses according to ack.
func (dp *dispatcher) applyAck(ctx context.Context, ses *session, ack core.Ack) (core.AckResult, error) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if ack.Kind == core.AckLast {
		if err := ses.awaitReceipt(ctx, ses.latest); err != nil {
			return "", err
		}
	}
	if ses.closed {
		return "", core.ErrNotRegistered
	}
	consumer := ses.deliveries
	consumer.Lost = false
	var acked *deliveries.Response
	switch {
	case ack.Kind == core.AckID:
		acked = consumer.Find(ack.ID)
	case ack.Kind == core.AckLast && ses.latest().received(core.CallerFrom(ctx).Conn):
		acked = consumer.Latest()
	}
	var result core.AckResult
	switch {
	case acked != nil:
		ses.ackedBy = peerOf(ctx)
		ses.ackedAt = dp.cfg.Now()
		rejected, _ := dp.commits.commitUpTo(ses, acked, offsets.ByPoll)
		result = core.AckCommitted
		if len(rejected) > 0 {
			result = core.AckPartial
		}
	case ack.Kind == core.AckID:
		result = consumer.RepeatedAck(ack.ID)
	}
	if ack.Kind != core.AckID && len(ack.Prefetched) == 0 {
		ses.countRestart()
	}
	consumer.KeepUpTo(consumer.NewestOf(ack.Prefetched))
	return result, nil
}

// gather fills p.body from the partitions that ses owns and opens the response. Without records it
// leaves no body, so a waiting poll holds no buffer.
func (dp *dispatcher) gather(ctx context.Context, ses *session, number uint64, q *pollQuery, p *pollResult) (core.PollOutcome, error) {
	err := dp.binder.bindMissing(ctx, ses)
	if err != nil {
		return core.PollEmpty, err
	}
	queueErr := dp.reader.Memory.Run(ctx, func(mem *fetch.Reservation) bool {
		p.outcome, err = dp.gatherInto(ctx, ses, number, q, fetch.NewResponse(q.Encoding), mem, p)
		return err != nil || !mem.Starved() || p.outcome == core.PollRecords || p.outcome == core.PollSuperseded
	})
	return p.outcome, errors.Join(err, queueErr)
}

// gatherInto is one attempt of gather. It releases body and mem unless it finds records.
func (dp *dispatcher) gatherInto(ctx context.Context, ses *session, number uint64, q *pollQuery, body *fetch.Response, mem *fetch.Reservation, p *pollResult) (core.PollOutcome, error) {
	c := newCollector(ctx, dp, ses, number, body, q, mem)
	defer func() {
		c.work.Release()
		if p.response != nil {
			p.body = body
		} else {
			body.Release()
		}
	}()
	c.collect(ctx)
	p.records = q.MaxRecords - c.records
	p.renewing = errors.Is(c.notLed, clusterview.ErrLeaseRenewing)
	p.damaged = slices.Compact(append(p.damaged, c.damaged...))
	var err error
	p.response, p.outcome, err = c.finish(ctx)
	return p.outcome, err
}

// respond sends the result of a local poll, unless the poll failed with err.
func (dp *dispatcher) respond(respond core.Responder[core.PollResult], ses *session, p *pollResult, err error) error {
	if err != nil {
		return err
	}
	if p.body != nil {
		defer p.body.Release()
	}
	res := &core.PollResult{Outcome: p.outcome, ID: p.id, Ack: p.ack, Damaged: p.damaged, RetryNow: p.retryNow, Assignment: ses.assignmentHash()}
	res.Unreachable = p.unreachable
	if res.Outcome == core.PollRecords && !dp.stillLeads(p.response) {
		ses.markWritten(p.response, false)
		res.Outcome = core.PollNotLeader
	}
	dp.metrics.polled(res.Outcome, p.waited)
	complete := false
	if res.Outcome == core.PollRecords {
		res.Payload = p.body.Payload()
		defer func() { ses.markWritten(p.response, complete) }()
	}
	complete = dp.send(respond, res)
	return nil
}

// send passes res to the transport and reports whether all of it was written.
func (dp *dispatcher) send(respond core.Responder[core.PollResult], res *core.PollResult) bool {
	n, err := respond(res)
	if dp.reads.Responded(n, err); err != nil {
		dp.metrics.aborted.Inc()
	}
	return err == nil
}

// markWritten records the end of the write of t, and releases its records if it was incomplete (D1).
func (ses *session) markWritten(t *transfer, complete bool) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if complete {
		t.written = true
	} else if ses.latest() == t {
		ses.abandon(t)
	}
	close(t.done)
}

// stillLeads checks the lease of every partition in t just before it is written (P8).
func (dp *dispatcher) stillLeads(t *transfer) bool {
	for i := range t.Deliveries {
		cursor := t.Deliveries[i].Cursor
		version, err := dp.cluster.Lease.Serve(cursor.Start)
		if err != nil || version != cursor.Version {
			return false
		}
	}
	return true
}

// waiter lets a poll wait for records.
type waiter struct {
	dp      *dispatcher
	ses     *session
	number  uint64
	until   time.Time
	waiting bool
	waited  time.Duration
}

// begin registers the poll as a waiter. It must precede the read so that no wakeup is lost.
func (w *waiter) begin(waits bool) {
	if !waits {
		return
	}
	w.waiting = true
	g := w.ses.group
	g.waiting.Add(1)
	g.mu.Lock()
	w.ses.sleeping = true
	if w.ses.polls != w.number { // the newer poll found no sleeper to wake
		w.ses.signal()
	}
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

// sleep waits up to limit for a wakeup. If again is false, the poll ends with the returned outcome.
func (w *waiter) sleep(ctx context.Context, now core.PollOutcome, limit time.Duration) (again bool, _ core.PollOutcome, err error) {
	started := w.dp.cfg.Now()
	rest := w.until.Sub(started)
	if rest <= 0 {
		return false, now, nil
	}
	if w.ses.timer == nil {
		w.ses.timer = time.NewTimer(rest)
	}
	t := w.ses.timer
	t.Reset(min(rest, limit))
	defer t.Stop()
	defer func() { w.waited += w.dp.cfg.Now().Sub(started) }()
	select {
	case <-w.ses.wake:
		g := w.ses.group
		g.mu.Lock()
		defer g.mu.Unlock()
		switch {
		case w.ses.closed:
			return false, now, core.ErrNotRegistered
		case w.ses.polls != w.number:
			return false, core.PollSuperseded, nil
		}
		return true, now, nil
	case <-t.C:
		return limit < rest, now, nil
	case <-core.CallerFrom(ctx).Draining:
		return false, core.PollDraining, nil
	case <-ctx.Done():
		return false, now, ctx.Err()
	}
}
