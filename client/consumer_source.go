package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// source polls one broker for the partitions that it leads, or polls all partitions through a seed.
// A record passes through these steps:
//
//  1. run polls. track registers the response as a pendingResponse of its origin, the broker that
//     served it.
//  2. decodeLoop decodes the response into fetchedBatches and sends them on Consumer.feed.
//  3. In a turn of its partition (consumer_turns.go), the record is returned to the application.
//  4. The application's next call marks the record as processed.
//  5. Once all records of a response are processed, and with ManualCommit committed, the next poll
//     acknowledges it.
//
// After a large response, the source prefetches one more while the first is processed. A response
// with dropped records is never acknowledged: the source resets and the broker redelivers them.
type source struct {
	k      *Consumer
	to     target
	wake   chan struct{} // signaled when another poll may have become possible
	cancel context.CancelFunc
	done   chan struct{} // closed when run returns
	// responses carries poll responses from run to decodeLoop.
	responses chan queuedResponse
	// assignment is the last verified assignment hash. Only run uses it.
	assignment string
	follow     followPolicy // only run uses it

	// Guarded by Consumer.mu.
	origins       map[string]*origin // by broker
	drained       bool               // the last prefetch returned no records
	othersWanted  bool               // the application is behind, and other partitions may be waiting
	overtakeAt    time.Time          // no overtaking poll is sent earlier
	resetDueSince time.Time          // zero unless a reset is waiting for the application
}

// origin is a broker that has served poll responses. Consumer.mu guards its fields.
type origin struct {
	src     *source
	nonce   string             // prefix of its poll IDs; a change means that it forgot earlier responses
	pending []*pendingResponse // neither acknowledged nor revoked, oldest first
	acked   string             // ID of the last acknowledged response
	// acking is the response that the poll in flight acknowledges, with all earlier ones.
	acking *pendingResponse
	// unconfirmed holds the offsets that polls acknowledged, and that may not be durable yet.
	unconfirmed      map[progress]int64
	unconfirmedSince time.Time
	// releases holds the offsets from which lost partitions must be released before the next poll.
	releases map[*partitionState]int64

	ordinal int32       // immutable; -1 if its poll IDs name no broker
	deposed atomic.Bool // it leads no subscribed partition; reset by its next delivery
}

// pendingResponse is a poll response that has not been acknowledged. Consumer.mu guards its fields.
type pendingResponse struct {
	id          string
	pollSeq     uint64 // of the poll that fetched it
	received    time.Time
	origin      *origin
	spans       []span
	unprocessed int       // batches, plus one while the response is being decoded
	fed         bool      // it has had a batch on Consumer.feed
	decoded     bool      // all of its batches have been fed
	bytes       int       // of its body
	checkedAt   time.Time // when a broker was last asked whether it is revoked
	// mayBeMerged means that the broker may no longer accept an acknowledgement with its ID, so that its
	// offsets must be committed first.
	mayBeMerged bool
	revoked     bool // its records will be redelivered, so they are not returned
	incomplete  bool // some records were dropped, so it must not be acknowledged
	discarded   bool // no more of its records are returned; implies incomplete
}

// span is a range of offsets of one partition in a response.
type span struct {
	partition   *partitionState
	first, next int64
	returned    int64 // records below this offset were returned
	shortened   bool  // next was lowered, possibly below first, because the partition is lost
	retry       bool  // one redelivered record, which does not move the committed offset
	abandoned   bool  // its commit was rejected, so it will be redelivered
	attempted   bool  // a request with an unknown outcome may have committed the redelivered record
	state       retryState
	unprocessed int // batches
}

// retryState is the progress of a redelivered record.
type retryState uint8

const (
	retryFetched retryState = iota
	retryReturned
	retryProcessed
	retryCommitted
)

// fetchedBatch is a decoded batch on its way to the application.
type fetchedBatch struct {
	records     []Record // nil while it waits for its turn in stored form
	stored      []byte   // nil if the records cannot be decoded again
	item        *item
	count       int       // of records
	memory      int       // of records, in bytes; positive
	notBefore   time.Time // when its next record is retried
	partition   *partitionState
	first, next int64 // next is the offset to commit once all records are processed
	response    *pendingResponse
	span        *span
	returned    int // number of records returned so far
}

// largeResponseBytes is the response size that suggests a backlog.
const largeResponseBytes = 128 << 10

// minTurn is the fewest records of a partition that are worth a place in a shared response.
const minTurn = "16"

// pollRequest is the next action of a source.
type pollRequest struct {
	pollSeq   uint64
	ack       *pendingResponse // acknowledged with all earlier responses of its origin; may be nil
	ahead     []string         // ID of the newest pending response of each origin
	wait      time.Duration
	maxBytes  int
	overtakes bool // see consumer_overtake.go
	pause     []string
	// unverified allows the broker to send batches without reading them.
	unverified bool
	// reset replaces the poll, because a response is incomplete. See source.reset.
	reset bool
	// release replaces the poll, because this origin has delivered lost partitions.
	release *origin
}

// warnAfterFailures is the number of consecutive failed polls before a warning is logged.
const warnAfterFailures = 8

// failoverRetry caps the backoff while a broker may be about to take over partitions.
const failoverRetry = 100 * time.Millisecond

// errNoRoute means that no request was sent, because the broker's address has not passed a probe.
var errNoRoute = errors.New("not directly reachable")

func newSource(k *Consumer, to target) *source {
	return &source{
		k: k, to: to, wake: make(chan struct{}, 1), done: make(chan struct{}),
		responses: make(chan queuedResponse, maxDeliveries), origins: map[string]*origin{},
	}
}

func (s *source) signal() {
	trySend(s.wake, struct{}{})
}

// run polls until ctx ends or a failure is permanent.
func (s *source) run(ctx context.Context) {
	defer close(s.done)
	var pump sync.WaitGroup
	pump.Go(func() { s.decodeLoop(ctx) })
	defer func() {
		pump.Wait()
		for len(s.responses) > 0 {
			<-s.responses
			s.k.doneDecoding()
		}
	}()
	checks := time.NewTicker(heartbeatInterval)
	defer checks.Stop()
	var b backoff
	down := outage{log: s.k.importantLog()}
	for ctx.Err() == nil {
		r, ok := s.next()
		if !ok {
			select {
			case <-s.wake:
			case <-checks.C:
				s.checkResponses(ctx)
			case <-time.After(overtakeInterval):
			case <-ctx.Done():
			}
			continue
		}
		if r.release != nil {
			s.release(ctx, r.release)
			continue
		}
		if r.reset {
			s.reset(ctx)
			continue
		}
		err := s.poll(ctx, &r)
		if r.overtakes { // such polls can follow each other without a wait
			select {
			case <-checks.C:
				s.checkResponses(ctx)
			default:
			}
		}
		if err == nil {
			b.reset()
			down.reset()
			continue
		}
		if ctx.Err() != nil {
			return
		}
		if s.k.isFatal(err) {
			s.k.fail(err)
			return
		}
		level := slog.LevelDebug
		if b.failures == warnAfterFailures {
			level = slog.LevelWarn
		}
		s.k.log.Log(ctx, level, "poll failed; will retry", "broker", int(s.to), "failures", b.failures+1, "error", err)
		othersRespond := errors.Is(err, errNoRoute) && s.k.sinceResponse() < outageGrace
		if !othersRespond { // the source of a dead broker outlasts the failover
			down.failed(err)
		}
		delay := b.next(err)
		if errors.Is(err, errNoRoute) || err == errAgain("not-leader") {
			delay = min(delay, failoverRetry)
		}
		_ = pause(ctx, delay)
	}
}

// next returns the next request, or false if the source must wait for the application.
func (s *source) next() (pollRequest, bool) {
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sweep()
	for _, o := range s.origins {
		if len(o.releases) > 0 {
			return pollRequest{release: o}, true
		}
	}
	if s.needsReset() {
		return pollRequest{reset: true}, s.mayReset()
	}

	r := pollRequest{wait: min(k.cfg.MaxWait, maxPollWait), maxBytes: k.cfg.MaxBytes}
	unread, acks := 0, 0
	mayPrefetch := false
	for _, o := range s.origins {
		if len(o.pending) == 0 {
			continue
		}
		k.dropSettled(o)
		var ack *pendingResponse
		for i, pending := range o.pending {
			if pending.unprocessed > 0 {
				unread++
				mayPrefetch = pending.bytes >= largeResponseBytes && !s.drained
			}
			if (i == 0 || ack == o.pending[i-1]) && k.isDone(pending) {
				ack = pending
			}
		}
		if ack != nil {
			r.ack = ack
			acks++
		}
		r.ahead = append(r.ahead, o.pending[len(o.pending)-1].id)
	}
	slices.Sort(r.ahead)
	switch {
	case unread == 0 && acks > 1, unread == 1 && mayPrefetch:
		r.wait = 0
	case unread > 0:
		if !s.overtake(&r) {
			return r, false
		}
		r.wait = 0
	}
	if unread == 0 {
		s.drained = false
	}
	if r.ack != nil {
		o := r.ack.origin
		o.acking = r.ack
		for _, pending := range o.pending[:slices.Index(o.pending, r.ack)+1] {
			for i := range pending.spans { // a poll's response never shows whether its acknowledgement is durable
				pending.spans[i].progress().attempt(pending.spans[i].next)
			}
		}
	}
	k.pollSeq++
	r.pollSeq = k.pollSeq
	return r, true
}

// hasResponse reports whether a pending response of s matches. The caller holds Consumer.mu.
func (s *source) hasResponse(match func(*pendingResponse) bool) bool {
	for _, o := range s.origins {
		if slices.ContainsFunc(o.pending, match) {
			return true
		}
	}
	return false
}

// needsReset reports whether records were dropped. Records and Poll first return the rest of that
// response. Concurrent turns do not, because a failing record could delay that for ever. The caller holds
// Consumer.mu.
func (s *source) needsReset() bool {
	return s.hasResponse(func(pending *pendingResponse) bool {
		mayEnd := pending.unprocessed == 0 || s.k.hasHandler()
		return pending.incomplete && mayEnd
	})
}

// resetGrace is how long a reset waits for concurrent calls. The records of longer calls are repeated.
const resetGrace = 2 * time.Second

// mayReset stops returning the records of s, and reports whether the application is done with those
// that it has. The caller holds Consumer.mu.
func (s *source) mayReset() bool {
	inUse := s.k.isInUse(func(b *fetchedBatch) bool { return b.response.origin.src == s && !b.response.revoked })
	if s.resetDueSince.IsZero() {
		s.resetDueSince = time.Now()
		s.discard()
	}
	overdue := s.k.hasHandler() && time.Since(s.resetDueSince) >= resetGrace
	return !inUse || overdue
}

// dropSettled bounds the pending responses that are committed but wait behind one that is not, as when
// the last record of a quiet partition stays uncommitted. Of each consecutive run it keeps the
// last, whose acknowledgement covers the others. The caller holds mu.
func (k *Consumer) dropSettled(o *origin) {
	isSettled := func(pending *pendingResponse) bool { return k.needsCommit(pending) && k.isDone(pending) }
	for i := len(o.pending) - 2; i >= 0; i-- {
		if isSettled(o.pending[i]) && isSettled(o.pending[i+1]) {
			o.pending = slices.Delete(o.pending, i, i+1)
		}
	}
}

// needsCommit reports whether the offsets of a response are committed before it is acknowledged.
func (k *Consumer) needsCommit(pending *pendingResponse) bool {
	return k.cfg.Commit == ManualCommit || pending.mayBeMerged
}

// isDone reports whether a response may be acknowledged. It ignores partitions that another broker
// has delivered since, as the broker does. The caller holds mu.
func (k *Consumer) isDone(pending *pendingResponse) bool {
	if pending.unprocessed > 0 || pending.incomplete {
		return false
	}
	return !k.needsCommit(pending) || !slices.ContainsFunc(pending.spans, func(s span) bool {
		return !k.isCommitted(&s) && s.partition.origin == pending.origin
	})
}

// isCommitted requires that the records of sp are processed. The caller holds mu.
func (k *Consumer) isCommitted(sp *span) bool {
	p := sp.partition
	if sp.retry {
		return sp.state == retryCommitted
	}
	nothingToCommit := k.cfg.Commit == AutoCommit && p.committed >= p.processed // as if sp has no records
	return p.committed >= sp.next || sp.next <= sp.first || nothingToCommit
}

// target returns the route to the source's broker, or an error if it is not directly reachable.
func (s *source) target(ctx context.Context) (target, error) {
	if s.to == anySeed {
		return anySeed, nil
	}
	if t := s.k.c.route(ctx, int32(s.to)); t != anySeed {
		return t, nil
	}
	return anySeed, &transportError{op: "poll", err: fmt.Errorf("broker %d is %w", s.to, errNoRoute)}
}

// errAgain means that a poll returned no records for a transient reason.
type errAgain string

func (e errAgain) Error() string { return "client: no records available: " + string(e) }

func (s *source) poll(ctx context.Context, r *pollRequest) error {
	to, err := s.target(ctx)
	if err != nil {
		return err
	}
	k := s.k
	q := url.Values{"consumerId": {k.cfg.ID}, "ack": {"none"}}
	if r.ack != nil {
		q.Set("ack", r.ack.id)
	}
	if len(r.ahead) > 0 {
		q.Set("ahead", strings.Join(r.ahead, ","))
	}
	if r.wait > 0 {
		q.Set("wait", strconv.FormatInt(r.wait.Milliseconds(), 10)+"ms")
	}
	if r.maxBytes > 0 {
		q.Set("maxBytes", strconv.Itoa(r.maxBytes))
	}
	if len(r.pause) > 0 {
		q.Set("pause", strings.Join(r.pause, ","))
	}
	if s.to != anySeed {
		q.Set("local", "true")
	}
	c := &call{method: http.MethodPost, path: "/v1/consumer/poll", query: q, header: http.Header{"Accept": {itemsMedia}}, wait: r.wait, retried: true}
	c.header.Set("Poll-Min-Turn", minTurn)
	if k.cfg.Decode {
		q.Set("decode", "true")
		c.header.Set("Accept", recordsMedia)
	}
	r.unverified = !k.sawDamage.Load() && !k.cfg.Decode
	if r.unverified {
		c.header.Set("Skein-Verify", "client")
	}
	var rejected error // by receive; unlike a read error, it says nothing about the connection
	if s.to != anySeed && s.follow.enabled() && !r.overtakes && !k.cfg.Decode {
		c.header.Set("Accept", deliveriesMedia)
		c.read = func(resp *http.Response) ([]byte, error) {
			if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != deliveriesMedia {
				return readBounded(resp, k.c.cfg.MaxAnswerBytes)
			}
			delay, err := readDeliveries(resp.Body, k.c.cfg.MaxAnswerBytes, func(res *response) error {
				rejected = s.receive(ctx, to, r, res)
				return rejected
			})
			if s.follow.followed(delay); rejected != nil {
				return nil, nil
			}
			return nil, err
		}
	}
	requested := time.Now()
	res, err := k.c.send(ctx, to, c)
	if isStatus(err, http.StatusConflict) {
		s.revokeAll()
		if err := k.register(ctx, to); err != nil {
			return err
		}
		return errAgain("the consumer was not registered")
	}
	if err != nil {
		k.c.refresh()
		return err
	}
	if c.read != nil && res.header.Get("Content-Type") == deliveriesMedia {
		return rejected
	}
	if err := s.receive(ctx, to, r, res); err != nil || res.status == http.StatusOK {
		return err
	}
	switch reason := res.header.Get("Skein-Reason"); {
	case reason == "not-leader", reason == "shutting-down":
		k.c.refresh()
		return errAgain(reason)
	case r.wait == 0:
		s.setDrained()
	case reason == "superseded", res.header.Get("Retry-After") != "" && time.Since(requested) < r.wait/2:
		return errAgain(cmp.Or(reason, "the long poll returned early"))
	}
	return nil
}

// receive handles a poll response, or one delivery of a following poll. After an error, no later
// delivery of that poll may be used.
func (s *source) receive(ctx context.Context, to target, r *pollRequest, res *response) error {
	k, now := s.k, time.Now()
	k.noteResponse()
	if r.ack != nil {
		s.acked(r.ack, res.header.Get("Skein-Ack"))
		r.ack = nil
	}
	if err := s.observeAssignment(ctx, res.header.Get("Skein-Assignment"), to); err != nil {
		return err
	}
	for _, d := range res.header.Values("Skein-Damaged") {
		k.log.Warn("skipping lost records", "range", d)
	}
	k.logSkipped(res.header.Get("Skein-Skipped"))
	if res.status != http.StatusOK {
		return nil
	}
	// A damaged response is dropped whole, like a lost one, so that no returned record is revoked.
	// The broker verifies the redelivery, finds the damage and reads from another replica.
	if r.unverified {
		if err := verifyItems(res.body); err != nil {
			k.sawDamage.Store(true)
			k.log.Warn("received a damaged batch; brokers will verify from now on", "broker", int(s.to), "error", err)
			return err
		}
	}
	items, pending, err := s.track(res, r.pollSeq)
	if err != nil {
		return err
	}
	s.follow.delivered(now, len(res.body))
	s.paceOvertaking(r, len(res.body))
	select {
	case s.responses <- queuedResponse{items, pending}: // blocks only behind discarded responses
		return nil
	case <-ctx.Done():
		k.doneDecoding()
		return ctx.Err()
	}
}

// logSkipped logs the ranges of a Skein-Skipped header, such as "orders/0:120-500,orders/3:7-90".
func (k *Consumer) logSkipped(ranges string) {
	if ranges == "" {
		return
	}
	for skipped := range strings.SplitSeq(ranges, ",") {
		k.importantLog().Warn("retention deleted records before the group consumed them", "offsets", skipped)
	}
}

func (s *source) setDrained() {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	s.drained = true
}

// acked applies the result of acknowledging pending and all earlier responses of its origin.
func (s *source) acked(pending *pendingResponse, result string) {
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	o := pending.origin
	n := slices.Index(o.pending, pending) + 1
	list := o.pending[:n]
	o.pending = slices.Clone(o.pending[n:])
	o.acked, o.acking = pending.id, nil
	if len(o.unconfirmed) == 0 {
		o.unconfirmed, o.unconfirmedSince = map[progress]int64{}, time.Now()
	}
	switch result {
	case "committed", "repeated":
		for _, done := range list {
			for i := range done.spans {
				sp := &done.spans[i]
				switch {
				case sp.retry:
					sp.state = retryCommitted
				case sp.partition.origin == o:
					sp.partition.committed = max(sp.partition.committed, sp.next)
				}
				if k.cfg.Commit == AutoCommit { // otherwise commit requests came first
					o.unconfirmed[sp.progress()] = sp.next
				}
			}
		}
	case "unknown":
		k.log.Info("broker no longer tracks a poll response; its records will be redelivered", "broker", int(s.to))
		o.revoke()
	default:
		k.log.Debug("partitions were reassigned before their records were committed", "broker", int(s.to))
	}
}

// revokeAll revokes the pending responses of all origins.
func (s *source) revokeAll() {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	for _, o := range s.origins {
		o.revoke()
	}
}

// revoke drops the pending responses, whose records will be redelivered. The caller holds
// Consumer.mu.
func (o *origin) revoke() {
	for _, pending := range o.pending {
		pending.revoked = true
	}
	o.pending, o.unconfirmed, o.acking = nil, nil, nil
	o.src.resetDueSince = time.Time{}
	trySend(o.src.k.progressed, struct{}{})
}

// reset revokes all pending responses so that they are redelivered. With AutoCommit it first
// commits their processed records.
func (s *source) reset(ctx context.Context) {
	if s.k.cfg.Commit == AutoCommit {
		if err := s.k.commitProcessed(ctx, s); err != nil {
			s.k.log.Debug("failed to commit processed records; they will be redelivered", "broker", int(s.to), "error", err)
		}
	}
	s.revokeAll()
}

// observeAssignment handles the assignment hash of a poll response. The hash changes on a rebalance
// and when a topic is re-created. After an error the response must be discarded.
func (s *source) observeAssignment(ctx context.Context, hash string, to target) error {
	if hash == "" || hash == s.assignment {
		return nil
	}
	if err := s.k.verifyTopics(ctx, to); err != nil {
		return err
	}
	s.assignment = hash
	s.k.assignment.Store(hash)
	trySend(s.k.rebalance, to)
	return nil
}
