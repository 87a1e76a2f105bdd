package queues

import (
	"context"
	"hash/crc32"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Some share consumers ask their leaders one at a time. Each leader without records would make them
// wait, typically for 500 ms, while another has a backlog. So a leader that has records for such a member
// tells the other brokers, which then keep the member's next fetches short. It counts fetches instead of
// time, because a job can take any time.

const (
	hurriedWait    = 5 * time.Millisecond
	hurriedFetches = 64 // after each notice
)

// rotatingMember identifies a member in a call between brokers.
type rotatingMember struct {
	Queue string `json:"queue"`
	ID    string `json:"member"`
}

// rotations has a slot for each hash of a member, so it needs neither a limit nor an expiry. A collision
// only changes how long an empty fetch waits.
type rotations struct {
	mu    sync.Mutex
	slots [1 << 14]rotation
}

// rotation counts down with a member's fetches at this broker.
type rotation struct {
	hurried     int8 // fetches that are still kept short
	untilNotice int8 // fetches before the other brokers need another notice
}

func (rs *rotations) slot(m rotatingMember) *rotation {
	hash := crc32.ChecksumIEEE([]byte(m.Queue + " " + m.ID))
	return &rs.slots[hash%uint32(len(rs.slots))]
}

// beginFetch returns how long a fetch may wait.
func (rs *rotations) beginFetch(m rotatingMember, wait time.Duration) time.Duration {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.slot(m)
	r.untilNotice = max(0, r.untilNotice-1)
	if r.hurried == 0 {
		return wait
	}
	r.hurried--
	return min(wait, hurriedWait)
}

// claimNotice reports whether the caller must notify the other brokers.
func (rs *rotations) claimNotice(m rotatingMember) bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.slot(m)
	if r.untilNotice > 0 {
		return false
	}
	r.untilNotice = hurriedFetches / 2
	return true
}

func (rs *rotations) handleHurry(_ context.Context, m rotatingMember) (call.None, error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.slot(m).hurried = hurriedFetches
	return call.None{}, nil
}

// hurryOthers follows a fetch that had records. A lost notice only slows the member down.
func (ld *Leader) hurryOthers(m rotatingMember) {
	if ld.rotations.claimNotice(m) {
		ld.tasks.start(func(ctx context.Context) { ld.hurry.AtEach(ctx, ld.cfg.Cluster.Live(), m) })
	}
}
