package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
)

// followWindow is how long a following poll continues after its first delivery. The consumer
// acknowledges with its next poll, so the window also bounds the delay of an acknowledgement.
const followWindow = 200 * time.Millisecond

// respondAndFollow is like respond, but continues a small result if q.Follow is set.
//
// Each continuation is the prefetching poll that the client could have sent after the previous
// result, so it has its own id and the same lease and ownership checks. Nothing follows a failed
// write or a newer poll. A client that has one result therefore has all earlier ones.
func (dp *dispatcher) respondAndFollow(ctx context.Context, respond core.Responder[core.PollResult], ses *session, q *pollQuery, p *pollResult, err error) error {
	if err != nil || !q.Follow {
		return dp.respond(respond, ses, p, err)
	}
	if settings, _ := dp.settings.Get(ses.group.name); settings.CountTimeouts {
		return dp.respond(respond, ses, p, nil) // more open records would hide the one that fails
	}
	q.MaxBytes = min(q.MaxBytes, fetch.CatchUpBytes)
	until, results, more := dp.cfg.Now().Add(followWindow), 0, false
	send := func(res *core.PollResult) (int, error) {
		results++
		q.MaxBytes -= res.Len()
		q.MaxRecords -= p.records
		q.Wait = until.Sub(dp.cfg.Now())
		res.More = res.Outcome == core.PollRecords && results < deliveries.MaxPrefetched && q.MaxBytes > 0 && q.MaxRecords > 0 && q.Wait > 0
		n, err := respond(res)
		more = res.More && err == nil
		return n, err
	}
	for dp.respond(send, ses, p, err) == nil && more {
		q.continues = p.number
		*p, err = dp.poll(ctx, ses, q)
	}
	return nil // the response has begun; the next poll reports a lasting error
}

// keepOpen replaces applyAck in a continuation. It reports whether a partition of ses may have
// unread records. The poll must already be registered as a waiter.
func (ses *session) keepOpen() (ready bool) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.deliveries.KeepAll()
	for _, sub := range ses.subs {
		if !sub.bound {
			continue
		}
		if ses.closed || sub.owners.stale() {
			return true
		}
		for i, owned := range sub.owners.mask(ses.member.id) {
			if owned&sub.feed.ready[i].Load() != 0 {
				return true
			}
		}
	}
	return false
}
