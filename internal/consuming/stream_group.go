package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A group stream is a group member that polls every live broker and reads ahead (package deliveries). Its
// acknowledgements are described in stream_ack.go.

// Streamer implements core.Streams. It leaves the streams without a group to package read.
type Streamer struct {
	*env

	mu           sync.RWMutex
	groupStreams map[string]*groupStream // by streamKey
}

// FetchEvents implements core.Streams.
func (s *Streamer) FetchEvents(ctx context.Context, c core.Caller, r core.EventsRequest, respond core.Responder[core.Payload]) error {
	return s.reads.FetchEvents(ctx, c, r, respond)
}

// groupStream is a stream with a group.
type groupStream struct {
	s          *Streamer
	st         *read.Stream
	owner      string
	reg        core.JoinRequest
	cancel     func()        // ends the stream when it is superseded
	superseded chan struct{} // closed by takeOver
	started    int64         // Unix ns; a consumer's newest stream wins
	renewing   wait.Mutex
	window     *ackWindow

	mu      sync.Mutex
	ses     *proxy.RoutedSession          // under mu
	leave   func()                        // under mu: lets ses expire again
	running map[topology.Ordinal]struct{} // under mu
}

// goodbyeTimeout bounds the leave announcement at the end of a stream.
const goodbyeTimeout = 5 * time.Second

// awaitReconnect waits RejoinGrace for a disconnected client to reconnect through any broker, and
// returns true if it did not. Leaving at once could race with the next stream and cause its records
// to be redelivered.
func (g *groupStream) awaitReconnect(ctx context.Context, ses *proxy.RoutedSession) (gone bool) {
	g.st.ReleaseSlot()
	timer := time.NewTimer(g.s.cfg.RejoinGrace)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-core.CallerFrom(ctx).Draining:
	case <-g.superseded:
		return false
	}
	return ses.IsNewestStream(g.started)
}

func streamKey(owner, group, consumer string) string {
	return owner + "\x00" + group + "\x00" + consumer
}

// join registers the consumer and keeps it from expiring.
func (g *groupStream) join(ctx context.Context) error {
	s := g.s
	for {
		if _, err := s.members.Registrar.Join(ctx, g.owner, g.reg); err != nil {
			return err
		}
		ses, err := s.members.Table.Find(members.Key{ID: g.reg.ID, Owner: g.owner}, nil)
		if err == nil {
			if leave, ok := s.members.Table.Enter(ctx, ses); ok {
				ses.IsNewestStream(g.started) // marks the session as streaming before any peer is polled
				g.mu.Lock()
				g.ses = proxy.SessionOf(ses)
				g.leave = sync.OnceFunc(leave)
				g.mu.Unlock()
				return nil
			}
		}
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// rejoin registers the consumer again after ses was closed, for example by an earlier stream's
// leave.
func (g *groupStream) rejoin(ctx context.Context, ses *proxy.RoutedSession) error {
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

func (g *groupStream) session() *proxy.RoutedSession {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ses
}

// loops polls this broker and all live peers until ctx ends.
func (g *groupStream) loops(ctx context.Context) {
	s := g.s
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { g.poll(ctx, s.cluster.Self, g.pollLocal) })
	tick := time.NewTicker(read.StreamCheckInterval)
	defer tick.Stop()
	for {
		for _, peer := range s.cfg.Cluster.Peers.Live() {
			g.mu.Lock()
			_, is := g.running[peer]
			g.running[peer] = struct{}{}
			g.mu.Unlock()
			if !is {
				running.Go(func() {
					g.poll(ctx, peer, func(ctx context.Context, q *leader.Query) (streamBatchResult, error) { return g.pollPeer(ctx, peer, q) })
				})
			}
		}
		select {
		case <-tick.C:
			if !g.st.TopicExists() {
				g.st.Finish(read.EndTopic)
			}
			if !g.session().IsNewestStream(g.started) { // with a full window, no poll would notice
				g.st.Finish(read.EndSuperseded)
			}
			_ = g.commitAcked(ctx) // retries acks that failed; the client has had the error
		case <-ctx.Done():
			return
		}
	}
}

// streamBatchResult is the result of one poll by a stream.
type streamBatchResult struct {
	id     string
	body   []byte // without records, it may still hold skip events
	reason core.PollOutcome
	done   func(complete bool) // to be called when there are records
}

// poll is the loop that polls one broker.
func (g *groupStream) poll(ctx context.Context, o topology.Ordinal, ask func(context.Context, *leader.Query) (streamBatchResult, error)) {
	s := g.s
	var written []string // the id of the newest written response, if there is one
	for ctx.Err() == nil {
		q := leader.Query{PollRequest: core.PollRequest{
			FetchLimits: core.FetchLimits{Wait: read.StreamWait, MaxBytes: read.StreamBatch},
			Encoding:    g.st.Encoding, Batching: core.BatchesAll, Ack: core.Ack{Kind: core.AckNone, Prefetched: written},
			StreamStart: g.started, AcksByID: true,
		}}
		q.Clamp(s.reads.Limits)
		free := g.window.awaitCapacity(ctx, o)
		if free == 0 {
			return
		}
		q.MaxRecords = min(q.MaxRecords, free)
		asked := s.cfg.Now()
		p, err := ask(ctx, &q)
		switch {
		case ctx.Err() != nil:
			if p.done != nil {
				p.done(false)
			}
			return
		case err != nil:
			s.log.Debug().Err(err).Int("peer", int(o)).Str("consumer", g.reg.ID).Msg("stream poll failed")
			if !s.cluster.IsUp(o) {
				g.mu.Lock()
				delete(g.running, o)
				g.mu.Unlock()
				return
			}
			wait.Sleep(ctx, read.StreamRetryDelay)
		case p.reason == core.PollSuperseded:
			g.st.Finish(read.EndSuperseded)
			g.cancel() // further polls would disturb the newer request
			return
		case p.done != nil:
			ok := g.deliver(ctx, o, &p)
			p.done(ok)
			if !ok {
				return
			}
			written = []string{p.id}
		case len(p.body) > 0: // skip events need no ack
			if !g.st.Deliver(ctx, p.body) {
				return
			}
			s.proxy.Acks.ConfirmLosses(ctx, g.session(), p.id)
			wait.Sleep(ctx, read.StreamRetryDelay) // a failing read may report the same range again
		case s.cfg.Now().Sub(asked) < read.StreamRetryDelay/4: // returned without waiting; avoid a busy loop
			wait.Sleep(ctx, read.StreamRetryDelay)
		}
	}
}

// deliver records a response of source as uncommitted, writes it, and reports whether that succeeded.
func (g *groupStream) deliver(ctx context.Context, source topology.Ordinal, p *streamBatchResult) bool {
	g.window.writing.Lock()
	defer g.window.writing.Unlock()
	g.window.add(source, p.id, p.body)
	return ctx.Err() == nil && g.st.Deliver(ctx, p.body) // a dropped batch must not be followed by another
}

func (g *groupStream) pollLocal(ctx context.Context, q *leader.Query) (streamBatchResult, error) {
	s, ses := g.s, g.session()
	if !ses.IsNewestStream(g.started) {
		return streamBatchResult{reason: core.PollSuperseded}, nil
	}
	p, err := s.leader.Dispatcher.Poll(ctx, ses.LocalSession, q)
	switch {
	case errors.Is(err, core.ErrNotRegistered):
		if err := g.rejoin(ctx, ses); err != nil && ctx.Err() == nil && !errors.Is(err, topology.ErrUnavailable) {
			s.log.Debug().Err(err).Str("consumer", g.reg.ID).Msg("failed to re-register stream consumer")
			g.st.Finish(read.EndError)
		}
		return streamBatchResult{}, err
	case err != nil:
		return streamBatchResult{}, err
	case p.Outcome == core.PollRecords:
		if !s.leader.Dispatcher.StillLeads(p.Transfer) {
			ses.MarkWritten(p.Transfer, false)
			p.Body.Release()
			return streamBatchResult{id: p.ID, body: withDamage(nil, p.Damaged), reason: core.PollNotLeader}, nil
		}
		_, parts := p.Body.Finish()
		return streamBatchResult{id: p.ID, body: withDamage(parts[0], p.Damaged), reason: p.Outcome, done: func(complete bool) {
			ses.MarkWritten(p.Transfer, complete)
			p.Body.Release()
		}}, nil
	}
	return streamBatchResult{id: p.ID, body: withDamage(nil, p.Damaged), reason: p.Outcome}, nil
}

// withDamage prepends a skip event for each damaged or removed range.
func withDamage(b []byte, list []core.LostRange) []byte {
	if len(list) == 0 {
		return b
	}
	var head []byte
	for _, d := range list {
		reason := core.SkipDamaged
		if d.Removed {
			reason = core.SkipRemoved
		}
		head = core.AppendSkipped(head, d.Partition, d.From, d.To, reason)
	}
	return append(head, b...)
}

func (g *groupStream) pollPeer(ctx context.Context, peer topology.Ordinal, q *leader.Query) (streamBatchResult, error) {
	s, r := g.s, q.PollRequest
	result, err := s.proxy.Peers.PollOnce(ctx, peer, g.session(), r)
	if errors.Is(err, core.ErrPeerConflict) {
		s.members.Registrar.Introduce(ctx, peer, g.session().Session)
	}
	if err != nil || result.Outcome != core.PollRecords {
		return streamBatchResult{id: result.ID, body: withDamage(nil, result.Damaged), reason: result.Outcome}, err
	}
	if result.ContentType != r.Encoding.MediaType || core.CheckEvents(result.Parts[0]) != nil {
		result.Release()
		return streamBatchResult{}, fmt.Errorf("response from broker %d: %w", peer, core.ErrMalformedEvents)
	}
	return streamBatchResult{id: result.ID, body: withDamage(result.Parts[0], result.Damaged), reason: core.PollRecords, done: func(bool) { result.Release() }}, nil
}

// Stream implements core.Streams.
func (s *Streamer) Stream(request context.Context, c core.Caller, q *core.StreamRequest, sink core.StreamSink) error {
	if q.Group == "" {
		return s.reads.Stream(request, c, q, sink)
	}
	request = core.WithCaller(request, c)
	st, err := s.reads.OpenStream(c, q, sink)
	if err != nil {
		return err
	}
	defer st.ReleaseSlot()
	ctx, cancel := context.WithCancel(request)
	defer cancel()
	g := &groupStream{
		s:          s,
		st:         st,
		cancel:     cancel,
		superseded: make(chan struct{}),
		started:    s.cfg.Now().UnixNano(),
		window:     newAckWindow(s.cluster.Self, min(cmp.Or(q.MaxUnacked, defaultMaxUnacked), highestMaxUnacked)),
		running:    map[topology.Ordinal]struct{}{},
	}
	g.owner = c.Principal
	g.reg = core.JoinRequest{ID: q.Consumer, Group: q.Group, Topics: []string{st.Topic.Name}, Policy: q.Policy, Explicit: true}
	defer s.takeOver(g)()
	if err := g.join(ctx); err != nil {
		return err
	}
	why := st.Run(ctx, g.window, false, g.loops)
	select {
	case <-g.superseded:
		why = read.EndSuperseded
	case why = <-st.Finished(): // raced with the end of ctx
	default:
	}
	st.CountEnd(why)
	g.mu.Lock()
	ses, leave := g.ses, g.leave
	g.mu.Unlock()
	leave()
	isContinued := why == read.EndSuperseded
	if why == read.EndClient {
		isContinued = !g.awaitReconnect(request, ses)
	}
	if isContinued {
		return nil // another request continues the membership
	}
	bye, done := context.WithTimeout(context.WithoutCancel(request), goodbyeTimeout)
	defer done()
	if why == read.EndClient {
		ses.Fail()
	}
	s.members.Table.Remove(ses.Session, "its stream ended")
	s.members.Registrar.AnnounceLeave(bye, ses.Session)
	return nil
}

// takeOver makes g its consumer's stream at this broker until unregister is called, and ends the
// previous one.
func (s *Streamer) takeOver(g *groupStream) (unregister func()) {
	key := streamKey(g.owner, g.reg.Group, g.reg.ID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.groupStreams[key]; old != nil {
		close(old.superseded)
		old.cancel()
	}
	s.groupStreams[key] = g
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.groupStreams[key] == g {
			delete(s.groupStreams, key)
		}
	}
}
