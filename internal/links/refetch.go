package links

import (
	"cmp"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
)

// A mirror is blocked if it has fetched records that it could not import: its disk is full, its range has
// no quorum, a schema is missing, or a batch is corrupt. Each further attempt downloads them again, so:
//
//   - A blocked mirror asks for one byte. A source then returns one batch for the whole request, and the
//     start and end of every partition.
//   - A link's blocked mirrors pause for as long as the discarded bytes take at refetchRate. A fixed pause
//     would let the traffic grow with the size of batches.
//   - The pause is no longer than the mirror has been blocked, so that a brief failure causes a brief delay.
//   - A mirror that may have lost its connection is not blocked, because others wait for its comparison (M6).

// refetchRate is the bytes per second that a link may fetch in vain, on all brokers together.
const refetchRate = 1_000_000

// trackRefetch records whether f has left its mirror blocked, and extends the pause. failure is that of
// the fetch or the write. l.mu must be held.
func (l *link) trackRefetch(f *fetch, failure error, hasImported bool, now time.Time) {
	m := f.m
	received := 0
	hasCaughtUp := false
	if f.response != nil {
		received = len(f.response.RecordBatches)
		hasCaughtUp = f.response.HighWatermark <= int64(m.end)
	}
	switch {
	case failure != nil && received > 0:
		m.blockedSince = cmp.Or(m.blockedSince, now)
	case f.err != nil, hasImported, hasCaughtUp:
		m.blockedSince = time.Time{}
	}
	if m.blockedSince.IsZero() {
		return
	}
	brokers := max(1, len(l.s.cfg.Cluster.Live()))
	cost := time.Duration(received*brokers) * (time.Second / refetchRate)
	paid := wait.Later(l.refetchAt, now).Add(cost)
	limit := now.Add(now.Sub(m.blockedSince))
	if paid.After(limit) {
		paid = limit
	}
	l.refetchAt = wait.Later(l.refetchAt, paid)
}

// blockedFirst moves a blocked mirror to the front, because only the first partition with records gets a
// batch that exceeds its limit.
func blockedFirst(fetches []*fetch) {
	i := slices.IndexFunc(fetches, func(f *fetch) bool { return f.blocked })
	if i > 0 {
		fetches[0], fetches[i] = fetches[i], fetches[0]
	}
}

// mustDelayRefetch reports whether m is blocked, and the pause lasts. l.mu must be held.
func (l *link) mustDelayRefetch(m *mirror, now time.Time) bool {
	return !m.blockedSince.IsZero() && now.Before(l.refetchAt)
}
