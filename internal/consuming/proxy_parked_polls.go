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

// parkedPolls are the polls of other brokers that wait for one session.
type parkedPolls struct {
	mu     sync.Mutex
	byPeer map[topology.Ordinal]*parkedPoll // under mu
}

// parkedPoll is one of them.
type parkedPoll struct {
	key    string // polls alike go on with it
	cancel context.CancelFunc
	done   chan struct{} // closed when the answer is there
	sent   atomic.Bool   // the request is on its way
	result peerResult    // once done
	err    error         // once done

	// Under parkedPolls.mu.
	waited bool        // a poll waits for it
	ended  bool        // the answer is there, or about to be
	expiry *time.Timer // ends it when no poll comes; nil while one waits
}

// parkTimeout is how long a poll of another broker is left waiting for the next poll of its consumer.
const parkTimeout = 250 * time.Millisecond

// parkKey tells what polls have in common that may go on with each other.
func parkKey(peer topology.Ordinal, q *pollQuery) string {
	return strings.Join([]string{q.Encoding.MediaType, strconv.Itoa(q.MaxBytes), strconv.Itoa(q.MaxRecords), strings.Join(prefetchedFrom(q.Ack, peer), ",")}, "\x00")
}

// park lets p wait on for the next poll, for a moment. One that is not sent yet ends: the consumer may ask another broker next, and a
// request that comes after that would take back what it was given there.
// ended tells that the answer is there, and nobody takes it.
func (st *parkedPolls) park(peer topology.Ordinal, p *parkedPoll) (ended bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	p.waited = false
	if p.ended || !p.sent.Load() || st.byPeer[peer] != p {
		p.cancel()
		st.forget(peer, p)
		return p.ended
	}
	p.expiry = time.AfterFunc(parkTimeout, func() { st.drop(peer, p) })
	return false
}

// drop ends p.
func (st *parkedPolls) drop(peer topology.Ordinal, p *parkedPoll) {
	p.cancel()
	st.mu.Lock()
	defer st.mu.Unlock()
	st.forget(peer, p)
}

// forget takes p out. The caller holds mu.
func (st *parkedPolls) forget(peer topology.Ordinal, p *parkedPoll) {
	if st.byPeer[peer] == p {
		delete(st.byPeer, peer)
	}
}

// cancel ends what waits at one broker: no poll goes on with it.
func (st *parkedPolls) cancel(peer topology.Ordinal) {
	st.mu.Lock()
	p := st.byPeer[peer]
	st.mu.Unlock()
	if p != nil {
		st.drop(peer, p)
	}
}

// cancelAll ends all that wait: the session is gone, or another broker polls for it.
func (st *parkedPolls) cancelAll() {
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, p := range st.byPeer {
		p.cancel()
		if p.expiry != nil {
			p.expiry.Stop()
		}
	}
	clear(st.byPeer)
}

// longPoll is poll for a poll that waits, up to wait. old tells that it went on with a poll that was there.
func (fw *forwarder) longPoll(ctx context.Context, peer topology.Ordinal, ses *session, q *pollQuery, wait time.Duration) (a peerResult, old bool, err error) {
	p, old := fw.resumeOrStart(peer, ses, q)
	over := time.NewTimer(wait)
	defer over.Stop()
	select {
	case <-p.done:
		ses.parked.drop(peer, p)
		return p.result, old, p.err
	case <-over.C:
	case <-ctx.Done():
	}
	if ended := ses.parked.park(peer, p); ended && p.err == nil && p.result.Outcome == core.PollRecords {
		p.result.release()
		fw.reportDropped(ses, p.result.ID)
	}
	return peerResult{PollResult: core.PollResult{Outcome: core.PollEmpty}}, old, ctx.Err()
}

// resumeOrStart finds the poll to go on with, or begins one.
func (fw *forwarder) resumeOrStart(peer topology.Ordinal, ses *session, q *pollQuery) (p *parkedPoll, old bool) {
	key := parkKey(peer, q)
	st := &ses.parked
	st.mu.Lock()
	defer st.mu.Unlock()
	if p := st.byPeer[peer]; p != nil {
		if p.key == key && !p.waited && p.expiry.Stop() {
			p.waited, p.expiry = true, nil
			return p, true
		}
		p.cancel() // the new one takes its place at the other broker too
	}
	ctx, cancel := context.WithCancel(context.Background())
	p = &parkedPoll{key: key, cancel: cancel, done: make(chan struct{}), waited: true}
	if st.byPeer == nil {
		st.byPeer = map[topology.Ordinal]*parkedPoll{}
	}
	st.byPeer[peer] = p
	ask := *q
	ask.Wait = fw.cfg.MaxWait
	ask.OnSent = func() { p.sent.Store(true) }
	go func() {
		defer cancel()
		p.result, p.err = fw.poll(ctx, peer, ses, &ask)
		st.mu.Lock()
		p.ended = true
		if !p.waited {
			p.result.release()
		}
		lost := p.expiry != nil // nobody waits for it
		if lost {
			p.expiry.Stop()
			st.forget(peer, p)
		}
		st.mu.Unlock()
		if lost && p.err == nil && p.result.Outcome == core.PollRecords {
			fw.reportDropped(ses, p.result.ID)
		}
		close(p.done)
	}()
	return p, false
}
