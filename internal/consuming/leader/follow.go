package leader

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
)

// FollowWindow is how long a following poll continues after its first delivery. The consumer
// acknowledges with its next poll, so the window also bounds the delay of an acknowledgement.
const FollowWindow = 200 * time.Millisecond

// RespondAndFollow is like Respond, but continues a small result if q.Follow is set.
//
// Each continuation is the prefetching poll that the client could have sent after the previous
// result, so it has its own id and the same lease and ownership checks. Nothing follows a failed
// write or a newer poll. A client that has one result therefore has all earlier ones.
func (dp *Dispatcher) RespondAndFollow(ctx context.Context, respond core.Responder[core.PollResult], ses *LocalSession, q *Query, p *Result, err error) error {
	if err != nil || !q.Follow {
		return dp.Respond(respond, ses, p, err)
	}
	if settings, _ := dp.cfg.Settings.Get(ses.Group.Name); settings.CountTimeouts {
		return dp.Respond(respond, ses, p, nil) // more open records would hide the one that fails
	}
	q.MaxBytes = min(q.MaxBytes, fetch.CatchUpBytes)
	until := dp.cfg.Now().Add(FollowWindow)
	results := 0
	more := false
	send := func(res *core.PollResult) (int, error) {
		results++
		q.MaxBytes -= res.Len()
		q.MaxRecords -= p.records
		q.Wait = until.Sub(dp.cfg.Now())
		hasCapacity := results < deliveries.MaxPrefetched && q.MaxBytes > 0 && q.MaxRecords > 0
		res.More = res.Outcome == core.PollRecords && hasCapacity && q.Wait > 0
		n, err := respond(res)
		more = res.More && err == nil
		return n, err
	}
	for dp.Respond(send, ses, p, err) == nil && more {
		q.continues = p.Number
		*p, err = dp.Poll(ctx, ses, q)
	}
	return nil // the response has begun; the next poll reports a lasting error
}

// keepOpen replaces applyAck in a continuation. It reports whether a partition of ses may have
// unread records. The poll must already be registered as a waiter.
func (ses *LocalSession) keepOpen() (ready bool) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.Deliveries.KeepAll()
	return ses.MayHaveRecords()
}
