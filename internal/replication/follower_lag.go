package replication

import "time"

// maxLagTimeouts is how far, in failure timeouts, an in-sync follower may trail its leader. Under
// load a follower is always slightly behind, so lag is measured in time, as in Kafka.
const maxLagTimeouts = 5

// followerLag tracks how recently a follower had stored all records. It covers a single session.
type followerLag struct {
	caughtUp time.Time // the follower has stored everything that was appended before this
	sentAll  time.Time // becomes caughtUp once the messages that were in flight then are acknowledged
}

func (f *follower) trackLag(now time.Time) {
	switch t := &f.delay; {
	case !f.inSync():
		t.sentAll = time.Time{}
	case f.flying.n == 0:
		t.caughtUp, t.sentAll = now, now
	case t.sentAll.IsZero():
		t.sentAll = now
	case f.flying.first().sent.After(t.sentAll):
		t.caughtUp, t.sentAll = t.sentAll, now
	}
}

// keepsUp reports whether f responds and trails the leader by at most maxLagTimeouts.
func (c *Core) keepsUp(f *follower, now time.Time) bool {
	limit := maxLagTimeouts * c.cfg.FailureTimeout
	idle := f.inSync() && f.flying.n == 0
	return f.synced && now.Sub(f.heard) <= limit && (idle || now.Sub(f.delay.caughtUp) <= limit)
}
