package proxy

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A consumer at the tail polls again almost immediately. When one broker returns records, the long
// polls at the others are therefore parked instead of canceled, and the next poll resumes them.
// Records that arrive while a poll is parked are released.

// parkedPolls holds a session's outstanding long polls at peers.
type parkedPolls struct {
	mu     sync.Mutex
	byPeer map[topology.Ordinal]*parkedPoll // under mu

	reports map[topology.Ordinal]*time.Timer // under mu: delayed calls of ReportDropped
}

// replaceReport stops the delayed report to a peer, and records the next one, which may be nil.
func (st *parkedPolls) replaceReport(peer topology.Ordinal, next *time.Timer) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if previous := st.reports[peer]; previous != nil {
		previous.Stop()
	}
	st.reports[peer] = next
}

// parkedPoll is one long poll at a peer.
type parkedPoll struct {
	key    string // see parkKey
	began  time.Time
	cancel context.CancelFunc
	done   chan struct{} // closed when result and err are set
	sent   chan struct{} // closed when the request has been written
	result peerResult    // once done
	err    error         // once done

	// Under parkedPolls.mu.
	waited bool        // a client's poll is waiting for it
	ended  bool        // result and err are set; done is about to close
	expiry *time.Timer // cancels it unless resumed; nil while waited
}

func (p *parkedPoll) isSent() bool {
	select {
	case <-p.sent:
		return true
	default:
		return false
	}
}

// minSendTime is how long a request gets to be sent, however short the client's wait.
const minSendTime = 250 * time.Millisecond

// errPollNotSent means that a poll's wait ended before the peer was asked, as during a slow dial.
var errPollNotSent = fmt.Errorf("%w: the poll was not sent in time", topology.ErrUnavailable)

// awaitSent returns errPollNotSent unless p is sent within minSendTime of its start.
func (p *parkedPoll) awaitSent(ctx context.Context) error {
	select {
	case <-p.sent:
	case <-time.After(minSendTime - time.Since(p.began)):
	case <-ctx.Done():
		return ctx.Err()
	}
	if !p.isSent() {
		return errPollNotSent
	}
	return nil
}

// ParkTimeout is how long a parked poll waits to be resumed.
const ParkTimeout = 250 * time.Millisecond

// MaxResumeAge is the age up to which a poll can be resumed. After a pause of this broker, its
// response may have waited unread while another member took the partitions and committed them.
const MaxResumeAge = time.Second

// parkKey returns the parameters that must match for q to resume a parked poll.
func parkKey(peer topology.Ordinal, q *leader.Query) string {
	return strings.Join([]string{q.Encoding.MediaType, strconv.FormatBool(q.Encoding.NewDecoder != nil), strconv.FormatBool(q.Encoding.Raw), strconv.Itoa(q.MaxBytes), strconv.Itoa(q.MaxRecords), fmt.Sprint(q.Paused), strings.Join(prefetchedFrom(q.Ack, peer), ",")}, "\x00")
}

// park keeps p running for ParkTimeout. An unsent request is canceled instead: it could arrive
// after the consumer's next poll elsewhere and release those records. ended reports that p already
// has a result, which the caller must discard.
func (st *parkedPolls) park(peer topology.Ordinal, p *parkedPoll) (ended bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	p.waited = false
	if p.ended || !p.isSent() || st.byPeer[peer] != p {
		p.cancel()
		st.forget(peer, p)
		return p.ended
	}
	p.expiry = time.AfterFunc(ParkTimeout, func() { st.drop(peer, p) })
	return false
}

// drop cancels and removes p.
func (st *parkedPolls) drop(peer topology.Ordinal, p *parkedPoll) {
	p.cancel()
	st.mu.Lock()
	defer st.mu.Unlock()
	st.forget(peer, p)
}

// forget removes p. The caller holds mu.
func (st *parkedPolls) forget(peer topology.Ordinal, p *parkedPoll) {
	if st.byPeer[peer] == p {
		delete(st.byPeer, peer)
	}
}

// cancel drops the poll at peer, if any.
func (st *parkedPolls) cancel(peer topology.Ordinal) {
	st.mu.Lock()
	p := st.byPeer[peer]
	st.mu.Unlock()
	if p != nil {
		st.drop(peer, p)
	}
}

// invalidate drops the poll at peer, unless a client is waiting for it. Whatever releases a session's
// responses at a peer calls it, because that poll's response may be in transit, and could not be committed.
func (st *parkedPolls) invalidate(peer topology.Ordinal) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if p := st.byPeer[peer]; p != nil && !p.waited {
		p.cancel()
		st.forget(peer, p)
	}
}

// cancelAll drops all polls, when the session ends or moves to another proxy.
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

// longPoll polls peer for up to wait. old reports that it resumed a parked poll.
func (fw *Peers) longPoll(ctx context.Context, peer topology.Ordinal, ses *RoutedSession, q *leader.Query, wait time.Duration) (result peerResult, old bool, err error) {
	p, old := fw.resumeOrStart(peer, ses, q, core.CallerFrom(ctx))
	over := time.NewTimer(wait)
	defer over.Stop()
	select {
	case <-p.done:
		ses.parked.drop(peer, p)
		return p.result, old, p.err
	case <-over.C:
		err = p.awaitSent(ctx)
	case <-ctx.Done():
		err = ctx.Err()
	}
	if ended := ses.parked.park(peer, p); ended && p.err == nil && p.result.Outcome == core.PollRecords {
		p.result.Release()
		fw.ReportDropped(ses, p.result.ID)
	}
	return peerResult{PollResult: core.PollResult{Outcome: core.PollEmpty}}, old, err
}

// resumeOrStart resumes a matching parked poll or starts a new one.
func (fw *Peers) resumeOrStart(peer topology.Ordinal, ses *RoutedSession, q *leader.Query, from core.Caller) (p *parkedPoll, old bool) {
	key := parkKey(peer, q)
	st := &ses.parked
	st.mu.Lock()
	defer st.mu.Unlock()
	if p := st.byPeer[peer]; p != nil {
		if p.key == key && !p.waited && time.Since(p.began) < MaxResumeAge && p.expiry.Stop() {
			p.waited, p.expiry = true, nil
			return p, true
		}
		p.cancel() // the new poll also supersedes it at the peer
	}
	ctx, cancel := context.WithCancel(core.WithCaller(context.Background(), core.Caller{Principal: ses.Owner, Host: from.Host, Origin: from.Origin}))
	p = &parkedPoll{key: key, began: time.Now(), cancel: cancel, done: make(chan struct{}), sent: make(chan struct{}), waited: true}
	st.byPeer[peer] = p
	ask := *q
	ask.Wait = fw.cfg.Reads.Limits.Wait
	ask.OnSent = sync.OnceFunc(func() { close(p.sent) })
	go func() {
		defer cancel()
		p.result, p.err = fw.Poll(ctx, peer, ses, &ask)
		st.mu.Lock()
		p.ended = true
		if !p.waited {
			p.result.Release()
		}
		lost := p.expiry != nil // it completed while parked
		if lost {
			p.expiry.Stop()
			st.forget(peer, p)
		}
		st.mu.Unlock()
		if lost && p.err == nil && p.result.Outcome == core.PollRecords {
			fw.ReportDropped(ses, p.result.ID)
		}
		close(p.done)
	}()
	return p, false
}

// LongPolls returns when each of the session's outstanding long polls began, by peer.
func (ses *RoutedSession) LongPolls() map[topology.Ordinal]time.Time {
	ses.parked.mu.Lock()
	defer ses.parked.mu.Unlock()
	began := map[topology.Ordinal]time.Time{}
	for peer, p := range ses.parked.byPeer {
		began[peer] = p.began
	}
	return began
}
