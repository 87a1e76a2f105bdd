package ledger

import "github.com/skeinmq/skein/internal/core/topology"

// End returns the offset after the last one that s says anything about. A job can be canceled or
// rescheduled before the scan reaches it.
func (s *State) End() topology.Offset {
	end := s.Next
	for _, stored := range s.Marks {
		end = max(end, stored.mark().to)
	}
	return end
}

// HasRunningJobs reports whether a worker or a transaction holds a job.
func (q *Queue) HasRunningJobs() bool { return q.entries.running > 0 }
