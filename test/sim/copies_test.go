//go:build integration

package sim

import (
	"testing"
	"time"
)

// P15: the leader counts a copy only if that replica has the record, and counts it once it has. One
// follower at a time is cut off, so every second record is committed with two copies.
func TestP15CopiesAreStored(t *testing.T) {
	t.Parallel()
	for _, interval := range []bool{false, true} {
		script(t, 5, Config{Interval: interval}, func(s *Sim) {
			s.ready()
			at := s.natural(0)
			log, _ := s.logAt(at)
			for i := range 6 {
				follower := s.brokers[(int(s.latest(at).Leader)+1+i/2%2)%3]
				s.alone(follower, i%2 == 1)
				end := s.write(at, 20*time.Second) + 1
				gen := s.latest(at)
				copies := func() int {
					counted, stored := s.brokers[gen.Leader].replica.core.Copies(gen.ID(), log, end), 0
					for _, b := range s.brokers {
						if b.store.Info(log).End >= end {
							stored++
						}
					}
					if counted > stored {
						s.fail("the leader counts %d copies below offset %d, but %d exist", counted, end, stored)
					}
					return counted
				}
				if n := copies(); i%2 == 1 && n != 2 {
					s.fail("the leader counts %d copies while a follower is cut off", n)
				}
				s.wait(s.between(0, 300*time.Millisecond))
				s.alone(follower, false)
				s.until("the third copy is counted", 10*time.Second, func() bool { return copies() == 3 })
			}
		})
	}
}
