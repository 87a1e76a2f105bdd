package consuming

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// A consumer at the tail polls again within a moment, wherever the last records came from. The polls of the other brokers,
// which still wait then, are not ended for that but left for its next poll to go on with. What one brings while no poll of
// the consumer waits for it is given back, as that of any branch that is not delivered.

// standing are the polls of other brokers that wait for one session.
type standing struct {
	mu     sync.Mutex
	byPeer map[topology.Ordinal]*standingPoll // under mu
}

// standingPoll is one of them.
type standingPoll struct {
	key    string // polls alike go on with it
	cancel context.CancelFunc
	done   chan struct{} // closed when the answer is there
	sent   atomic.Bool   // the request is on its way
	answer relayed       // once done
	err    error         // once done

	// Under standing.mu.
	waited bool        // a poll waits for it
	ended  bool        // the answer is there, or about to be
	over   *time.Timer // ends it when no poll comes; nil while one waits
}

// standingGrace is how long a poll of another broker is left waiting for the next poll of its consumer.
const standingGrace = 250 * time.Millisecond

// standingKey tells what polls have in common that may go on with each other.
func standingKey(peer topology.Ordinal, q *pollQuery) string {
	return strings.Join([]string{q.Encoding.MediaType, strconv.Itoa(q.MaxBytes), strconv.Itoa(q.MaxRecords), strings.Join(aheadOf(q.Ack, peer), ",")}, "\x00")
}

// awaitPeer is pollAt for a poll that waits, up to wait. old tells that it went on with a poll that was there.
func (s *Service) awaitPeer(ctx context.Context, peer topology.Ordinal, ses *session, q *pollQuery, wait time.Duration) (a relayed, old bool, err error) {
	p, old := s.standFor(peer, ses, q)
	over := time.NewTimer(wait)
	defer over.Stop()
	select {
	case <-p.done:
		ses.standing.drop(peer, p)
		return p.answer, old, p.err
	case <-over.C:
	case <-ctx.Done():
	}
	if ended := ses.standing.leave(peer, p); ended && p.err == nil && p.answer.Outcome == core.PollRecords {
		p.answer.release()
		s.tellDropped(ses, p.answer.ID)
	}
	return relayed{PollResult: core.PollResult{Outcome: core.PollEmpty}}, old, ctx.Err()
}

// standFor finds the poll to go on with, or begins one.
func (s *Service) standFor(peer topology.Ordinal, ses *session, q *pollQuery) (p *standingPoll, old bool) {
	key := standingKey(peer, q)
	st := &ses.standing
	st.mu.Lock()
	defer st.mu.Unlock()
	if p := st.byPeer[peer]; p != nil {
		if p.key == key && !p.waited && p.over.Stop() {
			p.waited, p.over = true, nil
			return p, true
		}
		p.cancel() // the new one takes its place at the other broker too
	}
	ctx, cancel := context.WithCancel(context.Background())
	p = &standingPoll{key: key, cancel: cancel, done: make(chan struct{}), waited: true}
	if st.byPeer == nil {
		st.byPeer = map[topology.Ordinal]*standingPoll{}
	}
	st.byPeer[peer] = p
	ask := *q
	ask.Wait = s.cfg.MaxWait
	ask.OnSent = func() { p.sent.Store(true) }
	go func() {
		defer cancel()
		p.answer, p.err = s.pollAt(ctx, peer, ses, &ask)
		st.mu.Lock()
		p.ended = true
		if !p.waited {
			p.answer.release()
		}
		lost := p.over != nil // nobody waits for it
		if lost {
			p.over.Stop()
			st.forget(peer, p)
		}
		st.mu.Unlock()
		if lost && p.err == nil && p.answer.Outcome == core.PollRecords {
			s.tellDropped(ses, p.answer.ID)
		}
		close(p.done)
	}()
	return p, false
}

// leave lets p wait on for the next poll, for a moment. One that is not sent yet ends: the consumer may ask another broker next, and a
// request that comes after that would take back what it was given there.
// ended tells that the answer is there, and nobody takes it.
func (st *standing) leave(peer topology.Ordinal, p *standingPoll) (ended bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	p.waited = false
	if p.ended || !p.sent.Load() || st.byPeer[peer] != p {
		p.cancel()
		st.forget(peer, p)
		return p.ended
	}
	p.over = time.AfterFunc(standingGrace, func() { st.drop(peer, p) })
	return false
}

// drop ends p.
func (st *standing) drop(peer topology.Ordinal, p *standingPoll) {
	p.cancel()
	st.mu.Lock()
	defer st.mu.Unlock()
	st.forget(peer, p)
}

// forget takes p out. The caller holds mu.
func (st *standing) forget(peer topology.Ordinal, p *standingPoll) {
	if st.byPeer[peer] == p {
		delete(st.byPeer, peer)
	}
}

// endAt ends what waits at one broker: no poll goes on with it.
func (st *standing) endAt(peer topology.Ordinal) {
	st.mu.Lock()
	p := st.byPeer[peer]
	st.mu.Unlock()
	if p != nil {
		st.drop(peer, p)
	}
}

// end ends all that wait: the session is gone, or another broker polls for it.
func (st *standing) end() {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, p := range st.byPeer {
		p.cancel()
		if p.over != nil {
			p.over.Stop()
		}
	}
	clear(st.byPeer)
}

// endStanding ends what waits for any session.
func (s *Service) endStanding() {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, ses := range s.stateless {
		ses.standing.end()
	}
}

type turnKey struct{}

// turn is the number of a poll that another broker sent.
type turn struct {
	from   topology.Ordinal
	number int64
}

// inTurn tells whether no later poll of the same broker has come. The caller holds group.mu.
func (ses *session) inTurn(ctx context.Context) bool {
	t, ok := ctx.Value(turnKey{}).(turn)
	if !ok {
		return true
	}
	if t.number <= ses.turns[t.from] {
		return false
	}
	if ses.turns == nil {
		ses.turns = map[topology.Ordinal]int64{}
	}
	ses.turns[t.from] = t.number
	return true
}

// nextTurn numbers a poll for another broker. It goes on growing after a restart.
func (s *Service) nextTurn() int64 {
	for {
		last := s.lastTurn.Load()
		next := max(last+1, s.cfg.Now().UnixNano())
		if s.lastTurn.CompareAndSwap(last, next) {
			return next
		}
	}
}
