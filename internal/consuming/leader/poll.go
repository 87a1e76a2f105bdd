package leader

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Dispatcher serves polls from the partitions that this broker leads.
type Dispatcher struct {
	*env
	commits *Committer
}

// Query is a clamped poll request with the hooks that the proxy needs.
type Query struct {
	core.PollRequest
	LeadersChanged  func() bool // reports that the set of leaders changed, which ends the wait; may be nil
	WaitUnavailable bool        // keep waiting while local partitions are unavailable
	continues       uint64      // number of the poll that this one continues (RespondAndFollow), or 0
}

// Result is the result of a local poll.
type Result struct {
	Outcome        core.PollOutcome
	Ack            core.AckResult
	ID             string            // poll id
	Transfer       *members.Transfer // with records only
	Body           *fetch.Response   // with records only; to be released
	Damaged        []core.LostRange
	waited         time.Duration
	retryNow       bool // the client may poll again without a delay
	LeadersChanged bool // the wait ended early because the leaders changed
	renewing       bool // a partition awaits the renewal of its lease
	Number         uint64
	records        int
	isProxied      bool // a peer relays the result, and confirms its losses

	reassigned  bool               // the wait ended early because the assignment changed
	Unreachable []topology.Ordinal // see core.PollResult
}

// Poll applies q.Ack and builds the next response, waiting up to q.Wait for records. The caller
// must call MarkWritten for a response with records, usually through Respond.
//
// Errors: core.ErrNotRegistered if the session ends meanwhile, those of ctx, and read errors.
func (dp *Dispatcher) Poll(ctx context.Context, ses *LocalSession, q *Query) (Result, error) {
	number, err := dp.enterGate(ctx, ses, q.Sequence, q.continues)
	if errors.Is(err, errSuperseded) {
		return Result{Outcome: core.PollSuperseded}, nil
	}
	if err != nil {
		return Result{}, err
	}
	defer func() { <-ses.Gate }()
	p := Result{Number: number, Outcome: core.PollEmpty, isProxied: members.FromPeer(ctx)}
	w := waiter{dp: dp, ses: ses, number: number, until: dp.cfg.Now().Add(q.Wait)}
	w.begin(q.Wait > 0)
	defer w.end()
	ready := true
	if q.continues != 0 {
		ready = ses.keepOpen()
	} else if p.Ack, err = dp.applyAck(ctx, ses, q.Ack); err != nil {
		return Result{}, err
	}
	var assigned uint64
	if q.Local && q.Wait > 0 {
		assigned = ses.AssignmentHash()
	}
	for recheck := firstRecheck; ; ready = true {
		if q.Local && q.continues == 0 && dp.clusterGrew(ses) {
			p.Outcome = core.PollNotLeader
			break
		}
		if ready {
			p.Outcome, err = dp.gather(ctx, ses, number, q, &p)
		}
		if err != nil || !q.mayWaitAfter(&p) {
			break
		}
		p.LeadersChanged = q.LeadersChanged != nil && q.LeadersChanged()
		if p.LeadersChanged {
			break
		}
		limit := q.Wait
		if p.Outcome == core.PollNotLeader {
			limit = recheck
			recheck = min(2*recheck, PollRetryDelay)
		}
		if q.Local && ses.AssignmentHash() != assigned {
			p.Outcome = core.PollEmpty
			p.reassigned = true
			break
		}
		var again bool
		again, p.Outcome, err = w.sleep(ctx, p.Outcome, limit)
		if !again || err != nil {
			break
		}
	}
	p.waited = w.waited
	if err == nil && p.Outcome != core.PollSuperseded {
		p.ID = ses.Deliveries.PollID(number)
		ses.Group.Lock()
		ses.Deliveries.EndPoll(number, p.Outcome == core.PollRecords)
		ses.Group.Unlock()
	}
	hasWaited := q.Wait > 0 && p.Outcome == core.PollEmpty && !p.LeadersChanged
	p.retryNow = hasWaited || p.reassigned
	return p, err
}

// mayWaitAfter reports whether a poll whose last attempt had the result p may wait and try again.
func (q *Query) mayWaitAfter(p *Result) bool {
	switch {
	case q.Wait == 0:
		return false
	case q.StreamStart != 0 && len(p.Damaged) > 0:
		return false // a stream reports skipped records at once
	case slices.ContainsFunc(p.Damaged, isRemoved):
		return false // further losses would not fit into the response
	case p.Outcome == core.PollNotLeader:
		return q.WaitUnavailable || q.Local || p.renewing
	}
	return p.Outcome == core.PollEmpty || p.Outcome == core.PollUnassigned
}

func isRemoved(r core.LostRange) bool { return r.Removed }

// growthNotice is how long added brokers are announced. One response is not enough, because the client
// may be reading the list just then, from a broker that does not know them yet.
const growthNotice = 200 * time.Millisecond

// clusterGrew reports whether the polls of ses have just seen more brokers get ranges. A consumer that
// polls each broker directly is then told "not-leader", on which the Go client of every release
// reads the broker list again. Nothing else would lead it to the new brokers, because the old ones
// keep some of its partitions. The caller holds ses.Gate.
func (dp *Dispatcher) clusterGrew(ses *LocalSession) bool {
	if dp.cfg.ListedBrokers == nil {
		return false
	}
	before := ses.clusterSize
	// A broker can be listed before it runs, and can get ranges before the list here has it.
	ses.clusterSize = min(len(dp.cfg.Cluster.Leaders.Replicas()), dp.cfg.ListedBrokers())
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

// enterGate interrupts an older poll of ses, acquires ses.Gate and returns this poll's number. It
// returns errSuperseded if a newer poll has arrived, whose deliveries this one must not release.
// A continuation is as old as the poll that it continues.
func (dp *Dispatcher) enterGate(ctx context.Context, ses *LocalSession, sequence int64, continues uint64) (number uint64, err error) {
	if ctx.Err() != nil { // the client may have polled elsewhere since
		return 0, ctx.Err()
	}
	g := ses.Group
	g.Lock()
	inOrder := ses.acceptSequence(members.PeerOf(ctx), sequence)
	isInterrupted := continues != 0 && continues != ses.Polls
	if !inOrder || isInterrupted {
		g.Unlock()
		return 0, errSuperseded
	}
	ses.Polls++
	number = ses.Polls
	if ses.Sleeping {
		ses.Signal()
	}
	g.Unlock()
	select {
	case ses.Gate <- struct{}{}:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if !ses.IsNewest(number) {
		<-ses.Gate
		return 0, errSuperseded
	}
	return number, nil
}

// AckOnly applies an ack without reading. An ack by id bypasses the gate, so that a delayed poll,
// sent before the client had the response, cannot supersede it. sequence is that of a proxied poll, or 0.
func (dp *Dispatcher) AckOnly(ctx context.Context, ses *LocalSession, q core.Ack, sequence int64) (core.AckResult, error) {
	if q.Kind == core.AckID {
		return dp.applyAck(ctx, ses, q)
	}
	_, err := dp.enterGate(ctx, ses, sequence, 0)
	switch {
	case errors.Is(err, errSuperseded):
		return core.AckUnknown, nil
	case err != nil:
		return "", err
	}
	defer func() { <-ses.Gate }()
	return dp.applyAck(ctx, ses, q)
}

// applyAck commits or releases the open responses of ses according to ack.
func (dp *Dispatcher) applyAck(ctx context.Context, ses *LocalSession, ack core.Ack) (core.AckResult, error) {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	if ack.Kind == core.AckLast {
		if err := ses.AwaitReceipt(ctx, ses.Latest); err != nil {
			return "", err
		}
	}
	if ses.Closed {
		return "", core.ErrNotRegistered
	}
	consumer := ses.Deliveries
	consumer.Lost = false
	var acked *deliveries.Response
	switch {
	case ack.Kind == core.AckID:
		acked = consumer.Find(ack.ID)
	case ack.Kind == core.AckLast && ses.Latest().Received(core.CallerFrom(ctx).Conn):
		acked = consumer.Latest()
	}
	var result core.AckResult
	switch {
	case acked != nil:
		ses.AckedBy = members.PeerOf(ctx)
		ses.AckedAt = dp.cfg.Now()
		rejected, _ := dp.commits.commitUpTo(ses, acked, offsets.ByPoll)
		result = core.AckCommitted
		if len(rejected) > 0 {
			result = core.AckPartial
		}
	case ack.Kind == core.AckID:
		result = consumer.RepeatedAck(ack.ID)
	}
	if ack.Kind != core.AckID && len(ack.Prefetched) == 0 {
		ses.CountRestart()
	}
	consumer.KeepUpTo(consumer.NewestOf(ack.Prefetched))
	return result, nil
}

// gather fills p.Body from the partitions that ses owns and opens the response. Without records it
// leaves no body, so a waiting poll holds no buffer.
func (dp *Dispatcher) gather(ctx context.Context, ses *LocalSession, number uint64, q *Query, p *Result) (core.PollOutcome, error) {
	err := dp.cfg.Members.Binder.BindMissing(ctx, ses.Session)
	if err != nil {
		return core.PollEmpty, err
	}
	queueErr := dp.cfg.Reads.Reader.Memory.Run(ctx, func(mem *fetch.Reservation) bool {
		p.Outcome, err = dp.gatherInto(ctx, ses, number, q, fetch.NewResponse(q.Encoding), mem, p)
		return err != nil || !mem.Starved() || p.Outcome == core.PollRecords || p.Outcome == core.PollSuperseded
	})
	return p.Outcome, errors.Join(err, queueErr)
}

// gatherInto is one attempt of gather. It releases body and mem unless it finds records.
func (dp *Dispatcher) gatherInto(ctx context.Context, ses *LocalSession, number uint64, q *Query, body *fetch.Response, mem *fetch.Reservation, p *Result) (core.PollOutcome, error) {
	c := newCollector(ctx, dp, ses, number, body, q, mem)
	defer func() {
		c.work.Release()
		if p.Transfer != nil {
			p.Body = body
		} else {
			body.Release()
		}
	}()
	c.collect(ctx)
	p.records = q.MaxRecords - c.records
	p.renewing = errors.Is(c.notLed, clusterview.ErrLeaseRenewing)
	p.Damaged = slices.Compact(append(p.Damaged, c.damaged...))
	var err error
	p.Transfer, p.Outcome, err = c.finish(ctx)
	return p.Outcome, err
}

// PollRetryDelay is a long poll's pause before retrying a broker that cannot serve its partitions,
// such as a new leader.
const PollRetryDelay = 500 * time.Millisecond
