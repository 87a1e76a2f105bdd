//go:build integration

package sim

import (
	"container/heap"
	"time"
)

// event is something that happens at a moment of virtual time. Those of one moment happen in the order they were made.
type event struct {
	at  time.Duration
	seq uint64
	do  func()
}

type queue []*event

func (q queue) Len() int { return len(q) }
func (q queue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].seq < q[j].seq
}
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(x any)   { *q = append(*q, x.(*event)) }
func (q *queue) Pop() any {
	old := *q
	ev := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	return ev
}

// after lets do happen d from now.
func (s *Sim) after(d time.Duration, do func()) {
	s.seq++
	heap.Push(&s.queue, &event{s.now + max(d, 0), s.seq, do})
}

// run lets events happen until the time is up, or until done says so. It tells whether done did.
func (s *Sim) run(d time.Duration, done func() bool) bool {
	until := s.now + d
	for len(s.queue) > 0 && s.queue[0].at <= until {
		ev := heap.Pop(&s.queue).(*event)
		s.now = ev.at
		s.steps++
		s.digest = (s.digest ^ uint64(ev.at) ^ ev.seq<<40) * 0x100000001b3
		ev.do()
		if s.cfg.Retention {
			s.check.keptUnexpired()
		}
		if done != nil && done() {
			return true
		}
	}
	s.now = until
	return false
}

// between draws a duration of [lo, hi).
func (s *Sim) between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(s.rng.Int64N(int64(hi-lo)))
}

// chance is true with probability p.
func (s *Sim) chance(p float64) bool { return p > 0 && s.rng.Float64() < p }
