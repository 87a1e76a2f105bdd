package ledger

import (
	"math"

	"github.com/skeinmq/skein/internal/core/topology"
)

// endings tells the driver which jobs may have finished, so that it can wake their callers (Q12). A report
// may include unfinished jobs, but omits none that has finished.
type endings struct {
	queue  string
	notify func(queue string, from, to topology.Offset) // Config.OnEnd
	// mayBeUnstored means that a job has ended since StoreEndings.
	mayBeUnstored bool
}

func (en *endings) report(offset topology.Offset) { en.reportRange(offset, offset+1) }

func (en *endings) reportAll() { en.reportRange(0, math.MaxInt64) }

func (en *endings) reportRange(from, to topology.Offset) {
	en.mayBeUnstored = true
	if en.notify != nil {
		en.notify(en.queue, from, to)
	}
}

// StoreEndings writes the endings that no record has included yet, such as a staged ack or the expiry of a
// last lease. It precedes a response that shows the states of jobs, because a failover could undo those.
func (q *Queue) StoreEndings() {
	if q.outcomes.endings.mayBeUnstored {
		q.outcomes.endings.mayBeUnstored = false
		q.flush()
	}
}
