package producing

import (
	"sync/atomic"
	"time"
)

// Overlapping makes group commits smaller, which costs CPU. It pays if a commit waits for disks and
// networks, but not if it waits for a busy CPU. A busy broker with a fast disk still has a fast
// commit now and then, so one such commit turns overlapping off for a while. That does not apply
// once commits typically take verySlowCommit: they are then too few for their cost to matter.
const (
	slowCommit     = 2 * time.Millisecond
	verySlowCommit = 100 * time.Millisecond
	fastMemory     = time.Minute
)

// promptFullCommit is the longest that a full group commit may take for more of them to overlap. On a
// slow link or disk they would only queue, and on a link ahead of the heartbeats that extend the lease.
const promptFullCommit = 100 * time.Millisecond

// fastCommits remembers a broker's latest fast commit. It is safe for concurrent use.
type fastCommits struct {
	origin time.Time
	until  atomic.Int64 // nanoseconds after origin at which that commit is forgotten
}

func (f *fastCommits) record() { f.until.Store(int64(time.Since(f.origin) + fastMemory)) }

func (f *fastCommits) isRecent() bool { return int64(time.Since(f.origin)) < f.until.Load() }

// commitPace decides whether the group commits of one pipeline overlap, and how closely. The commit
// loop owns it.
type commitPace struct {
	fast    *fastCommits
	linger  time.Duration
	typical time.Duration // moving average of the attempts that wrote records; 0 before the first

	leaderOverlaps bool // as of the latest such attempt, if that was forwarded

	fullCommits    int64 // how many full group commits may be in flight; from 1 to maxFullCommits
	maxFullCommits int64
}

// observe takes the duration of an attempt that wrote records. Rejections and duplicates wait for
// no disk.
func (p *commitPace) observe(took time.Duration) {
	p.leaderOverlaps = false
	if took < slowCommit {
		p.fast.record()
	}
	took = min(took, maxStallAfter)
	if p.typical == 0 {
		p.typical = took
	}
	p.typical += (took - p.typical) / 8
}

// observeFull takes the duration of a full group commit's local attempt.
func (p *commitPace) observeFull(took time.Duration) {
	if took <= promptFullCommit {
		p.fullCommits = min(p.fullCommits+1, p.maxFullCommits)
	} else {
		p.fullCommits = max(p.fullCommits/2, 1)
	}
}

func (p *commitPace) isSlow() bool {
	if p.leaderOverlaps || p.typical >= verySlowCommit {
		return true
	}
	return p.typical >= slowCommit && !p.fast.isRecent()
}

// stallAge returns the age of an attempt at which no other starts behind it.
func (p *commitPace) stallAge() time.Duration {
	return min(max(2*p.typical, stallAfter), maxStallAfter)
}

// interval returns the least time between the starts of overlapping group commits.
func (p *commitPace) interval() time.Duration { return max(p.typical/maxOverlap, p.linger) }
