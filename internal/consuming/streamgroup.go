package consuming

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// A group stream is a group member that polls every live broker and reads ahead (ahead.go). In
// implicit mode, a later poll commits what the TCP peer has acknowledged, whether or not the client
// has processed it. Explicit mode is described in stream_ack.go.

// groupStream is a stream with a group.
type groupStream struct {
	st       *stream
	reg      registration
	over     func()        // ends it, because another stream of the same consumer came
	taken    chan struct{} // closed when one has
	began    int64         // ns since the epoch: the newest stream of a consumer is the one that counts
	renewing sync.Mutex
	window   *ackWindow // nil in implicit mode

	mu      sync.Mutex
	ses     *session                                             // under mu
	leave   func()                                               // under mu: lets ses expire again
	id      core.StreamPosition                                  // under mu: what is delivered and not committed
	scratch []byte                                               // under mu
	had     map[topology.Partition]core.PartitionPosition        // under mu: what the client says that it has got before
	open    map[topology.Ordinal]map[topology.Partition]struct{} // under mu: by who delivered it
	running map[topology.Ordinal]struct{}                        // under mu
}

const (
	// ackWait is how long a poll waits while something is not committed yet, and about how long that takes.
	ackWait = time.Second
	// readTime is how long a client has to read what its machine has, until it is committed.
	readTime = 200 * time.Millisecond
	// ackPause is how long a loop lets a client confirm when it has not for ackWait.
	ackPause = 250 * time.Millisecond
	// goodbyeTimeout bounds how long a stream that ends says goodbye.
	goodbyeTimeout = 5 * time.Second
)

func (s *Service) streamGroup(request context.Context, st *stream, q *core.StreamRequest) error {
	g := &groupStream{
		st: st, id: core.StreamPosition{Group: true, Topic: core.TopicPrefix(st.topic.ID)}, had: map[topology.Partition]core.PartitionPosition{},
		open: map[topology.Ordinal]map[topology.Partition]struct{}{}, running: map[topology.Ordinal]struct{}{},
	}
	if st.resumed = q.Resume != nil; st.resumed {
		for _, p := range q.Resume.Partitions {
			g.had[p.Partition] = p
		}
	}
	consumer := q.Consumer
	if consumer == "" {
		if q.Resume != nil {
			consumer = q.Resume.Consumer
		}
		if topology.CheckName("consumer id", consumer) != nil {
			consumer = madeUp()
		}
		g.id.Consumer = consumer
	}
	ctx, cancel := context.WithCancel(request)
	defer cancel()
	g.over = cancel
	g.began = s.cfg.Now().UnixNano()
	g.taken = make(chan struct{})
	if st.place = g; q.Explicit {
		g.window = newAckWindow(s.self(), min(cmp.Or(q.MaxUnacked, defaultMaxUnacked), highestMaxUnacked))
		st.place = g.window
	}
	s.takeOver(q.Group, consumer, g)
	defer s.letGo(q.Group, consumer, g)
	g.reg.JoinRequest = core.JoinRequest{ID: consumer, Group: q.Group, Topics: []string{st.topic.Name}, Policy: q.Policy, Explicit: q.Explicit}
	if err := g.join(ctx); err != nil {
		return err
	}
	why := st.run(ctx, g.loops)
	select {
	case <-g.taken:
		why = endSuperseded
	case why = <-st.end: // it came together with the end of ctx
	default:
	}
	s.metrics.streamEnded(why)
	g.mu.Lock()
	ses, leave := g.ses, g.leave
	g.mu.Unlock()
	leave()
	if why == endClient && !g.awaitNext(request, ses) || why == endSuperseded {
		return nil // the member goes on with another request
	}
	bye, done := context.WithTimeout(context.WithoutCancel(request), goodbyeTimeout)
	defer done()
	if why == endClient {
		s.sessionFailed(ses)
	}
	s.leave(ses, "its stream ended")
	s.sayGoodbye(bye, ses)
	return nil
}

// awaitNext gives a client that went the time to come back, through any broker, as one does whose connection broke. It tells
// whether it has not: a goodbye that overtakes the next stream would have what that one got delivered once more.
func (g *groupStream) awaitNext(ctx context.Context, ses *session) (gone bool) {
	g.st.free()
	timer := time.NewTimer(g.st.s.cfg.RejoinGrace)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-core.CallerFrom(ctx).Draining:
	case <-g.taken:
		return false
	}
	return ses.counts(g.began)
}

func madeUp() string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return "stream-" + hex.EncodeToString(b[:])
}

func streamKey(group, consumer string) string { return group + "\x00" + consumer }

// takeOver makes g the stream of its consumer at this broker, and ends the one before.
func (s *Service) takeOver(group, consumer string, g *groupStream) {
	key := streamKey(group, consumer)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groupStreams == nil {
		s.groupStreams = map[string]*groupStream{}
	}
	if old := s.groupStreams[key]; old != nil {
		close(old.taken)
		old.over()
	}
	s.groupStreams[key] = g
}

func (s *Service) letGo(group, consumer string, g *groupStream) {
	key := streamKey(group, consumer)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groupStreams[key] == g {
		delete(s.groupStreams, key)
	}
}

// join registers the consumer and keeps it from expiring.
func (g *groupStream) join(ctx context.Context) error {
	s := g.st.s
	for {
		if _, err := s.register(ctx, g.reg); err != nil {
			return err
		}
		ses, err := s.find(g.reg.ID, nil)
		if err == nil {
			if leave, ok := s.enter(ctx, ses); ok {
				ses.counts(g.began) // marks the session as streaming before any peer is polled
				g.mu.Lock()
				g.ses, g.leave = ses, sync.OnceFunc(leave)
				g.mu.Unlock()
				return nil
			}
		}
		if !pause(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// rejoin registers the consumer again when ses is gone, as after a goodbye of a stream before this one.
func (g *groupStream) rejoin(ctx context.Context, ses *session) error {
	g.renewing.Lock()
	defer g.renewing.Unlock()
	g.mu.Lock()
	renewed, leave := g.ses != ses, g.leave
	g.mu.Unlock()
	if renewed {
		return nil
	}
	leave()
	return g.join(ctx)
}

func (g *groupStream) session() *session {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ses
}

// loops polls this broker and all that are up, until ctx ends.
func (g *groupStream) loops(ctx context.Context) {
	s := g.st.s
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { g.poll(ctx, s.self(), g.pollHere) })
	tick := time.NewTicker(streamLook)
	defer tick.Stop()
	for {
		for _, peer := range s.cfg.Cluster.Peers.Live() {
			g.mu.Lock()
			_, is := g.running[peer]
			g.running[peer] = struct{}{}
			g.mu.Unlock()
			if !is {
				running.Go(func() {
					g.poll(ctx, peer, func(ctx context.Context, q *pollQuery) (pollResult, error) { return g.pollPeer(ctx, peer, q) })
				})
			}
		}
		select {
		case <-tick.C:
			if !g.st.topicIs() {
				g.st.finish(endTopic)
			}
			if g.window != nil {
				if !g.session().counts(g.began) { // with a full window, no poll would notice
					g.st.finish(endSuperseded)
				}
				_ = g.commitAcked(ctx) // retries acks that failed; the client has had the error
			}
		case <-ctx.Done():
			return
		}
	}
}

// pollResult is what a poll of a stream has brought.
type pollResult struct {
	id       string
	body     []byte
	reason   core.PollOutcome
	answered func(complete bool) // to be called when there is a body
}

// poll is the loop that polls one broker.
func (g *groupStream) poll(ctx context.Context, o topology.Ordinal, ask func(context.Context, *pollQuery) (pollResult, error)) {
	s := g.st.s
	var (
		open  string    // the newest answer that was written and is not committed
		since time.Time // when the first of those was written
		sure  string    // of those, the newest that the machine of the client had at some time; "": not known yet
		had   time.Time // that time
	)
	for ctx.Err() == nil {
		q := pollQuery{PollRequest: core.PollRequest{
			FetchLimits: core.FetchLimits{Wait: streamWait, MaxBytes: streamBatch},
			Encoding:    g.st.encoding, Batching: core.BatchesAll, Ack: core.Ack{Kind: core.AckNone},
		}}
		q.Clamp(s.cfg.limits())
		if g.window != nil {
			free := g.window.awaitCapacity(ctx, o)
			if free == 0 {
				return
			}
			q.MaxRecords = min(q.MaxRecords, free)
		}
		acks := false
		if g.window == nil && open != "" && g.confirmed(ctx, since) {
			if sure == "" {
				sure, had = open, s.cfg.Now()
			}
			acks = s.cfg.Now().Sub(had) >= readTime
		}
		if acks {
			q.Ack = core.Ack{Kind: core.AckID, ID: sure}
		}
		if open != "" && !(acks && sure == open) {
			if q.Ack.Prefetched = []string{open}; g.window == nil {
				q.Wait = min(q.Wait, ackWait)
			}
		}
		asked := s.cfg.Now()
		p, err := ask(ctx, &q)
		if acks && err == nil {
			if sure == open {
				g.committed(o)
				open = ""
			}
			sure, since = "", asked
		}
		switch {
		case ctx.Err() != nil:
			if p.answered != nil {
				p.answered(false)
			}
			return
		case err != nil:
			s.log.Debug().Err(err).Int("peer", int(o)).Str("consumer", g.reg.ID).Msg("a poll of a stream failed")
			if !s.isUp(o) {
				g.mu.Lock()
				delete(g.running, o)
				g.mu.Unlock()
				return
			}
			pause(ctx, streamPause)
		case p.reason == core.PollSuperseded:
			g.st.finish(endSuperseded)
			g.over() // no further poll may come in the way of the one that counts
			return
		case p.answered != nil:
			ok := g.deliver(ctx, o, &p)
			p.answered(ok)
			if !ok {
				return
			}
			if open == "" {
				since = s.cfg.Now()
			}
			open = p.id
		case s.cfg.Now().Sub(asked) < streamPause/4: // it has not waited, as where it cannot serve now
			pause(ctx, streamPause)
		}
	}
}

// deliver records a response of source as uncommitted, writes it, and reports whether that succeeded.
func (g *groupStream) deliver(ctx context.Context, source topology.Ordinal, p *pollResult) bool {
	if g.window == nil {
		g.wrote(source, p.body)
		return g.st.deliver(ctx, p.body)
	}
	g.window.writing.Lock()
	defer g.window.writing.Unlock()
	g.window.add(source, p.id, p.body)
	return ctx.Err() == nil && g.st.deliver(ctx, p.body) // a dropped batch must not be followed by another
}

// isUp tells whether a broker is this one, or up.
func (s *Service) isUp(o topology.Ordinal) bool {
	return o == s.cfg.Cluster.Self || slices.Contains(s.cfg.Cluster.Peers.Live(), o)
}

// confirmed tells whether the machine of the client has all that was written. Where it has not for long it is waited for:
// on a connection that is never quiet nothing would be committed.
func (g *groupStream) confirmed(ctx context.Context, since time.Time) bool {
	conn := g.st.conn
	if conn == nil || conn.Received() {
		return true
	}
	if g.st.s.cfg.Now().Sub(since) < ackWait {
		return false
	}
	for range ackPause / (10 * time.Millisecond) {
		if !pause(ctx, 10*time.Millisecond) {
			return false
		}
		if conn.Received() {
			return true
		}
	}
	return false
}

// pollHere polls this broker.
func (g *groupStream) pollHere(ctx context.Context, q *pollQuery) (pollResult, error) {
	s, ses := g.st.s, g.session()
	if !ses.counts(g.began) {
		return pollResult{reason: core.PollSuperseded}, nil
	}
	p, err := s.poll(ctx, ses, q)
	switch {
	case errors.Is(err, core.ErrNotRegistered):
		if err := g.rejoin(ctx, ses); err != nil && ctx.Err() == nil && !errors.Is(err, topology.ErrUnavailable) {
			s.log.Debug().Err(err).Str("consumer", g.reg.ID).Msg("the consumer of a stream is not registered any more")
			g.st.finish(endError)
		}
		return pollResult{}, err
	case err != nil:
		return pollResult{}, err
	case p.outcome == core.PollRecords:
		if err := s.stillLeading(p.answer); err != nil {
			s.answered(ses, p.answer, false)
			p.body.Release()
			return pollResult{reason: core.PollNotLeader}, nil
		}
		_, parts := p.body.Finish()
		return pollResult{id: p.id, body: withDamage(parts[0], p.damaged), reason: p.outcome, answered: func(complete bool) {
			s.answered(ses, p.answer, complete)
			p.body.Release()
		}}, nil
	}
	return pollResult{reason: p.outcome}, nil
}

// withDamage puts in front of items what was skipped.
func withDamage(b []byte, list []core.LostRange) []byte {
	if len(list) == 0 {
		return b
	}
	var head []byte
	for _, d := range list {
		head = core.AppendSkipped(head, d.Partition, d.From, d.To, core.SkipDamaged)
	}
	return append(head, b...)
}

// counts tells whether a stream that began then is the newest of ses, as far as this broker knows.
func (ses *session) counts(began int64) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.stream = max(ses.stream, began)
	return began == ses.stream
}

// pollPeer polls another broker.
func (g *groupStream) pollPeer(ctx context.Context, peer topology.Ordinal, q *pollQuery) (pollResult, error) {
	s, r := g.st.s, q.PollRequest
	r.StreamStart = g.began
	r.AcksByID = g.window != nil // a peer that does not know the ack mode must not commit implicitly
	a, err := s.pollOnce(ctx, peer, g.session(), r)
	if errors.Is(err, core.ErrPeerConflict) {
		s.introduce(ctx, peer, g.session())
	}
	if err != nil || a.Outcome != core.PollRecords {
		return pollResult{reason: a.Outcome}, err
	}
	if a.ContentType != r.Encoding.MediaType || core.CheckEvents(a.Parts[0]) != nil {
		a.release()
		return pollResult{}, fmt.Errorf("answer of broker %d: %w", peer, core.ErrMalformedEvents)
	}
	return pollResult{id: a.ID, body: a.Parts[0], reason: core.PollRecords, answered: func(bool) { a.release() }}, nil
}

// wrote notes that a batch of a broker is about to be written.
func (g *groupStream) wrote(o topology.Ordinal, body []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open[o] == nil {
		g.open[o] = map[topology.Partition]struct{}{}
	}
	for len(body) > 0 {
		it, rest, err := core.NextEvent(body)
		if err != nil {
			return
		}
		g.open[o][it.Partition] = struct{}{}
		body = rest
	}
}

// committed notes that all that a broker has delivered is committed.
func (g *groupStream) committed(o topology.Ordinal) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for p := range g.open[o] {
		if i, ok := g.id.Find(p); ok {
			g.id.Partitions = slices.Delete(g.id.Partitions, i, i+1)
		}
	}
	clear(g.open[o])
}

// take implements streamPlacer. What the client says that it has got is left out once, where the group goes on inside of it.
func (g *groupStream) take(it core.Event) bool {
	if it.Kind == core.EventRetry {
		return true
	}
	p, offset := it.Partition, it.Offset
	g.mu.Lock()
	defer g.mu.Unlock()
	show := true
	if h, ok := g.had[p]; ok {
		if show = offset < h.From || offset >= h.Next; show {
			delete(g.had, p)
		}
	}
	i, ok := g.id.Find(p)
	switch {
	case ok:
		g.id.Partitions[i].From = min(g.id.Partitions[i].From, offset)
		g.id.Partitions[i].Next = max(g.id.Partitions[i].Next, offset+1)
	case len(g.id.Partitions) < core.MaxUncommittedPartitions:
		g.id.Partitions = slices.Insert(g.id.Partitions, i, core.PartitionPosition{Partition: p, From: offset, Next: offset + 1})
	}
	return show
}

// moved implements streamPlacer.
func (g *groupStream) moved(topology.Partition, topology.Offset) {}

// appendID implements streamPlacer.
func (g *groupStream) appendID(b []byte) []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	b, g.scratch = g.id.Append(b, g.scratch)
	return b
}
