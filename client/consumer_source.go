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

// source fetches from one broker what that leads, or from all of them through the servers of the configuration. It reads one
// answer ahead of the one that is being consumed where there is much, and acks an answer once all of it was.
type source struct {
	k      *Consumer
	to     target
	wake   chan struct{} // gets an element when what can be asked may have changed
	cancel context.CancelFunc
	done   chan struct{} // closed when it has ended
	// answers are those that are to be handed on.
	answers chan arrived
	// assignment is the last verified assignment hash. Only run uses it.
	assignment string
	follow     followPolicy // only run uses it

	// Under Consumer.mu.
	givers map[string]*giver // by broker
	dry    bool              // reading ahead brought nothing
}

// giver is a broker that gives answers. Its fields are under Consumer.mu.
type giver struct {
	src   *source
	nonce string  // begins the ids of its answers; a new one means that it has forgotten the others
	held  []*held // answers that are neither acked nor dead, oldest first
	acked string  // the last one that was
	// acking is the one that the poll under way acks, with those before it.
	acking *held
	// unconfirmed holds the offsets that polls acknowledged, and that may not be durable yet.
	unconfirmed      map[progress]int64
	unconfirmedSince time.Time

	ordinal int32       // immutable; -1 if its poll IDs name no broker
	deposed atomic.Bool // it leads no subscribed partition; reset by its next delivery
}

// held is an answer that was not acked. Its fields are under Consumer.mu.
type held struct {
	id      string
	since   time.Time
	giver   *giver
	spans   []span
	left    int  // chunks that are not consumed, and one while it is read
	large   bool // there is likely to be more
	dead    bool // its records come again, so they are not handed out
	spoiled bool // some of its records were not handed out, so it must not be acked
}

// span is a run of records in an answer.
type span struct {
	place       *place
	first, next int64
	retry       bool // of one record that was refused before: it says nothing of the position
	gone        bool // a commit of it was refused: it comes again
	state       retryState
}

// retryState is how far a record that was refused before has come.
type retryState uint8

const (
	retryFetched retryState = iota
	retryHanded
	retryFollowed // by another call
	retryCommitted
)

// chunk is a batch of records on its way to whoever takes them.
type chunk struct {
	records     []Record
	place       *place
	first, next int64 // the position is next once all of it is consumed
	from        *held
	tick        uint64 // of the poll
	span        *span
	retry       bool // as span says
	at          int  // records handed out
}

// largeAnswer is how many bytes tell that there is more to come.
const largeAnswer = 128 << 10

// request is what a source is to ask next.
type request struct {
	tick  uint64
	ack   *held    // and all before it of that giver; nil: none
	ahead []string // the newest answers in hand
	wait  time.Duration
	// unverified allows the broker to send batches without reading them.
	unverified bool
	// spoiled tells that something of an answer was not handed out: what was is committed one by one, and the rest comes again.
	spoiled bool
}

// toldFailures is how many failures of polls in a row pass before one is told as a warning.
const toldFailures = 8

// failoverRetry caps the backoff while a broker may be about to take over partitions.
const failoverRetry = 100 * time.Millisecond

// errNoRoute means that no request was sent, because the broker's address has not passed a probe.
var errNoRoute = errors.New("not directly reachable")

func newSource(k *Consumer, to target) *source {
	return &source{k: k, to: to, wake: make(chan struct{}, 1), done: make(chan struct{}), answers: make(chan arrived, maxDeliveries), givers: map[string]*giver{}}
}

func (s *source) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// run fetches until ctx ends.
func (s *source) run(ctx context.Context) {
	defer close(s.done)
	var pump sync.WaitGroup
	pump.Go(func() { s.pump(ctx) })
	defer func() {
		pump.Wait()
		for len(s.answers) > 0 {
			<-s.answers
			s.k.doneReading()
		}
	}()
	var b backoff
	for ctx.Err() == nil {
		r, ok := s.next()
		if !ok {
			select {
			case <-s.wake:
			case <-ctx.Done():
			}
			continue
		}
		if r.spoiled {
			s.startOver(ctx)
			continue
		}
		err := s.poll(ctx, &r)
		if err == nil {
			b.reset()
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
		if b.failures == toldFailures {
			level = slog.LevelWarn
		}
		s.k.log.Log(ctx, level, "poll failed; will retry", "broker", int(s.to), "failures", b.failures+1, "error", err)
		delay := b.next(err)
		if errors.Is(err, errNoRoute) || err == errAgain("not-leader") {
			delay = min(delay, failoverRetry)
		}
		_ = pause(ctx, delay)
	}
}

// next says what to ask, if it is time to.
func (s *source) next() (request, bool) {
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	r := request{wait: k.cfg.MaxWait}
	unread, acks, large := 0, 0, false
	for _, g := range s.givers {
		if len(g.held) == 0 {
			continue
		}
		k.letGo(g)
		var ack *held
		for i, h := range g.held {
			if h.left > 0 {
				unread++
				large = large || h.large
			} else if h.spoiled {
				return request{spoiled: true}, true
			}
			if (i == 0 || ack == g.held[i-1]) && k.isDone(h) {
				ack = h
			}
		}
		if ack != nil {
			r.ack = ack
			acks++
		}
		r.ahead = append(r.ahead, g.held[len(g.held)-1].id)
	}
	slices.Sort(r.ahead)
	switch {
	case unread == 0 && acks > 1, unread == 1 && large && !s.dry:
		r.wait = 0
	case unread > 0:
		return r, false
	}
	if unread == 0 {
		s.dry = false
	}
	if r.ack != nil {
		r.ack.giver.acking = r.ack
	}
	k.tick++
	r.tick = k.tick
	return r, true
}

// letGo forgets answers that are done and wait behind one that is not, as where the last record of a quiet partition was refused, or is not
// committed for long. Of those that follow each other the last one stays: its ack is about all. The caller holds mu.
func (k *Consumer) letGo(g *giver) {
	if k.cfg.Commit == AutoCommit {
		return // what is consumed is committed with the answer
	}
	for i := len(g.held) - 2; i >= 0; i-- {
		if k.isDone(g.held[i]) && k.isDone(g.held[i+1]) {
			g.held = slices.Delete(g.held, i, i+1)
		}
	}
}

// isDone tells whether an answer may be acked. What another broker has delivered since is nothing to wait for: the broker leaves it
// out. The caller holds mu.
func (k *Consumer) isDone(h *held) bool {
	if h.left > 0 || h.spoiled {
		return false
	}
	return k.cfg.Commit == AutoCommit || !slices.ContainsFunc(h.spans, func(s span) bool {
		committed := s.place.committed >= s.next
		if s.retry {
			committed = s.state == retryCommitted
		}
		return !committed && s.place.giver == h.giver
	})
}

// target is how to reach the broker now.
func (s *source) target(ctx context.Context) (target, error) {
	if s.to == anySeed {
		return anySeed, nil
	}
	if t := s.k.c.route(ctx, int32(s.to)); t != anySeed {
		return t, nil
	}
	return anySeed, &lostError{what: "poll", err: fmt.Errorf("broker %d is %w", s.to, errNoRoute)}
}

// errAgain means that an answer brought nothing because of something that passes by itself.
type errAgain string

func (e errAgain) Error() string { return "client: no records available: " + string(e) }

func (s *source) poll(ctx context.Context, r *request) error {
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
	if k.cfg.MaxBytes > 0 {
		q.Set("maxBytes", strconv.Itoa(k.cfg.MaxBytes))
	}
	if s.to != anySeed {
		q.Set("local", "true")
	}
	c := &call{method: http.MethodPost, path: "/v1/consumer/poll", query: q, header: http.Header{"Accept": {itemsMedia}}, wait: r.wait}
	if r.unverified = !k.sawDamage.Load(); r.unverified {
		c.header.Set("Skein-Verify", "client")
	}
	var rejected error // by receive; unlike a read error, it says nothing about the connection
	if s.to != anySeed && s.follow.enabled() {
		c.header.Set("Accept", deliveriesMedia)
		c.read = func(resp *http.Response) ([]byte, error) {
			if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != deliveriesMedia {
				return readBounded(resp, k.c.cfg.MaxAnswerBytes)
			}
			delay, err := readDeliveries(resp.Body, k.c.cfg.MaxAnswerBytes, func(a *answer) error {
				rejected = s.receive(ctx, to, r, a)
				return rejected
			})
			if s.follow.followed(delay); rejected != nil {
				return nil, nil
			}
			return nil, err
		}
	}
	asked := time.Now()
	a, err := k.c.send(ctx, to, c)
	if isStatus(err, http.StatusConflict) {
		s.forget()
		if err := k.register(ctx, to); err != nil {
			return err
		}
		return errAgain("the consumer was not registered")
	}
	if err != nil {
		k.c.refresh()
		return err
	}
	if c.read != nil && a.header.Get("Content-Type") == deliveriesMedia {
		return rejected
	}
	if err := s.receive(ctx, to, r, a); err != nil || a.status == http.StatusOK {
		return err
	}
	switch reason := a.header.Get("Skein-Reason"); {
	case reason == "not-leader", reason == "shutting-down":
		k.c.refresh()
		return errAgain(reason)
	case r.wait == 0:
		s.setDry()
	case reason == "superseded", a.header.Get("Retry-After") != "" && time.Since(asked) < r.wait/2:
		return errAgain(cmp.Or(reason, "the long poll returned early"))
	}
	return nil
}

// receive handles a poll response, or one delivery of a following poll. After an error, no later
// delivery of that poll may be used.
func (s *source) receive(ctx context.Context, to target, r *request, a *answer) error {
	k, now := s.k, time.Now()
	k.heard.Store(int64(now.Sub(k.begun)))
	if r.ack != nil {
		s.acked(r.ack, a.header.Get("Skein-Ack"))
		r.ack = nil
	}
	if err := s.noteAssignment(ctx, a.header.Get("Skein-Assignment"), to); err != nil {
		return err
	}
	for _, d := range a.header.Values("Skein-Damaged") {
		k.log.Warn("skipping lost records", "range", d)
	}
	if a.status != http.StatusOK {
		return nil
	}
	// A damaged response is dropped whole, like a lost one, so that no returned record is revoked.
	// The broker verifies the redelivery, finds the damage and reads from another replica.
	if r.unverified {
		if err := verifyItems(a.body); err != nil {
			k.sawDamage.Store(true)
			k.log.Warn("received a damaged batch; brokers will verify from now on", "broker", int(s.to), "error", err)
			return err
		}
	}
	items, h, err := s.hold(a)
	if err != nil {
		return err
	}
	s.follow.delivered(now, len(a.body))
	select {
	case s.answers <- arrived{items, h, r.tick}: // blocks only behind discarded responses
		return nil
	case <-ctx.Done():
		k.doneReading()
		return ctx.Err()
	}
}

func isStatus(err error, status int) bool {
	var e *Error
	return errors.As(err, &e) && e.Status == status
}

func (s *source) setDry() {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	s.dry = true
}

// acked notes what became of an ack, for h and what was held before it.
func (s *source) acked(h *held, result string) {
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	g := h.giver
	n := slices.Index(g.held, h) + 1
	list := g.held[:n]
	g.held = slices.Clone(g.held[n:])
	g.acked, g.acking = h.id, nil
	if len(g.unconfirmed) == 0 {
		g.unconfirmed, g.unconfirmedSince = map[progress]int64{}, time.Now()
	}
	switch result {
	case "committed", "repeated":
		for _, done := range list {
			for i := range done.spans {
				sp := &done.spans[i]
				switch {
				case sp.retry:
					sp.state = retryCommitted
				case sp.place.giver == g:
					sp.place.committed = max(sp.place.committed, sp.next)
				}
				if k.cfg.Commit == AutoCommit { // otherwise commit requests came first
					g.unconfirmed[sp.progress()] = sp.next
				}
			}
		}
	case "unknown":
		k.log.Info("broker no longer tracks a poll response; its records will be redelivered", "broker", int(s.to))
		g.kill()
	default:
		k.log.Debug("partitions were reassigned before their records were committed", "broker", int(s.to))
	}
}

// forget notes that the broker does not know this consumer.
func (s *source) forget() {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	for _, g := range s.givers {
		g.kill()
	}
}

// kill drops what is held: it comes again. The caller holds Consumer.mu.
func (g *giver) kill() {
	for _, h := range g.held {
		h.dead = true
	}
	g.held, g.unconfirmed, g.acking = nil, nil, nil
}

// startOver commits what was handed out of the answers that are held, and has the rest delivered again.
func (s *source) startOver(ctx context.Context) {
	if s.k.cfg.Commit == AutoCommit {
		if err := s.k.commitFollowed(ctx, s); err != nil {
			s.k.log.Debug("failed to commit processed records; they will be redelivered", "broker", int(s.to), "error", err)
		}
	}
	s.forget()
}

// noteAssignment handles the assignment hash of a poll response. The hash changes on a rebalance
// and when a topic is re-created. After an error the response must be discarded.
func (s *source) noteAssignment(ctx context.Context, hash string, to target) error {
	if hash == "" || hash == s.assignment {
		return nil
	}
	if err := s.k.verifyTopics(ctx, to); err != nil {
		return err
	}
	s.assignment = hash
	select {
	case s.k.rebalance <- to:
	default:
	}
	return nil
}
