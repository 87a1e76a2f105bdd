package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// The operator of the model test (Q12).

// recentJob returns a record that is likely to be unsettled, or nil.
func (m *model) recentJob() *Seen {
	if len(m.records) == 0 {
		return nil
	}
	return &m.records[len(m.records)-1-m.r.IntN(min(len(m.records), 40))]
}

func (m *model) cancelOne() {
	r := m.recentJob()
	if r == nil || m.q().Cancel(*r, m.r.IntN(2) == 0) != nil {
		return
	}
	f := &m.fates[r.Offset]
	f.ended = true
	retries := f.retries
	m.onConfirm(func() {
		if f := &m.fates[r.Offset]; f.retries == retries {
			f.canceled = true
		}
	})
}

// retryOne retries an unfinished job, or a canceled one that the scan has not passed. Any other would
// leave key order, which the model checks.
func (m *model) retryOne() {
	r := m.recentJob()
	if r == nil {
		return
	}
	job := m.q().Job(*r)
	revives := job.State == topology.StateCanceled && job.place != placeFinished
	if job.State.IsFinished() && !revives {
		return
	}
	if m.q().Retry(*r, time.Duration(m.r.IntN(2))*time.Minute) != nil {
		return
	}
	f := &m.fates[r.Offset]
	f.retries++
	f.canceled = false
	if revives {
		m.write() // so that the counts know of it
		f.ended = false
		m.revived++
	}
}

// checkJobs compares the state of each job with its fate, and a list with those states.
func (m *model) checkJobs() {
	jobs := m.q().Jobs(m.records)
	for _, job := range jobs {
		f := &m.fates[job.Offset]
		isWrong := (job.State == topology.StateAcked && !f.mayBeAcked) ||
			(f.acked && job.State != topology.StateAcked && job.State != topology.StateDead) ||
			(f.replaced && job.State != topology.StateReplaced) ||
			(f.canceled && job.State != topology.StateCanceled) ||
			job.State == topology.StateSettled
		if isWrong {
			m.check(false, fmt.Sprintf("job %d is %s, but its fate is %+v", job.Offset, job.State, f))
		}
	}
	m.q().StoreReplacements()
	m.onConfirm(func() {
		for _, job := range jobs {
			m.fates[job.Offset].replaced = job.State == topology.StateReplaced
		}
	})

	states := []topology.QueueState{"", "ready", "leased", "waiting", "held", "blocked", "retrying", "dead", "canceled", "acked"}
	if m.q().RunsLatest() {
		states = append(states, topology.StateReplaced)
	}
	state := states[m.r.IntN(len(states))]
	matching := func(jobs []Job) (offsets []topology.Offset) {
		for _, job := range jobs {
			if job.Matches(state) {
				offsets = append(offsets, job.Offset)
			}
		}
		return offsets
	}
	var listed []topology.Offset
	m.walk(state, 1+m.r.IntN(30), func(p *Page) { listed = append(listed, matching(m.q().Jobs(p.Records))...) })
	if want := matching(jobs); !slices.Equal(listed, want) {
		m.check(false, fmt.Sprintf("the list of %q has %v, want %v", state, listed, want))
	}
}
