package leader

import (
	"time"

	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core/topology"
)

// LocalSession is a session with the state of its polls at this broker. It admits one poll at a time,
// and the newest poll wins.
type LocalSession struct {
	*members.Session

	Gate chan struct{} // held while a poll reads or waits

	// Used by the poll that holds Gate.
	timer       *time.Timer // may be nil
	clusterSize int         // see clusterGrew
	grewAt      time.Time

	// Guarded by the group's lock.
	Polls      uint64                     // number of the newest poll
	Sequences  map[topology.Ordinal]int64 // newest PollRequest.Sequence of each peer
	catchingUp bool                       // the last response was large
	pace       pace
	scanFrom   scanPosition     // where the next poll starts its scan
	AckedBy    topology.Ordinal // the peer that forwarded the last ack, or NoPeer
	AckedAt    time.Time
	unflushed  unflushedLogs // that the next durable commit must flush
}

// NewLocalSession returns the state of a session that has not polled yet.
func NewLocalSession(ses *members.Session) *LocalSession {
	return &LocalSession{Session: ses, Gate: make(chan struct{}, 1), Sequences: map[topology.Ordinal]int64{}}
}

// acceptSequence rejects a proxied poll unless it is the newest from its sender. The caller holds
// the group's lock.
func (ses *LocalSession) acceptSequence(from topology.Ordinal, sequence int64) bool {
	if from == members.NoPeer || sequence == 0 {
		return true
	}
	if sequence <= ses.Sequences[from] {
		return false
	}
	ses.Sequences[from] = sequence
	return true
}

// scanPosition is a partition in the order of a session's topics.
type scanPosition struct {
	topic     int
	partition int
}

// IsNewest reports whether number is the latest poll of ses at this broker.
func (ses *LocalSession) IsNewest(number uint64) bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return ses.Polls == number
}

// isOlder reports whether id names a local poll before the latest one. The caller holds the group's lock.
func (ses *LocalSession) isOlder(id string) bool {
	n := ses.Deliveries.NumberOf(id)
	return n > 0 && n < ses.Polls
}
