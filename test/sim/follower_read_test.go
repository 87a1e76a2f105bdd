//go:build integration

package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

// serveReads makes every leader announce its commits to all followers for the next few seconds.
func (s *Sim) serveReads() {
	for _, b := range s.brokers {
		for _, peer := range s.brokers {
			if b.up && s.now >= b.pausedUntil {
				b.replica.step(replication.ServesReads{Peer: peer.ordinal})
			}
		}
	}
}

// P14: the last record of an idle log is readable on the followers well before the next heartbeat.
func TestP14FollowersSeeCommitsPromptly(t *testing.T) {
	t.Parallel()
	for _, interval := range []bool{false, true} {
		script(t, 3, Config{Interval: interval}, func(s *Sim) {
			s.ready()
			at := s.natural(0)
			log, _ := s.logAt(at)
			s.write(at, 10*time.Second)
			s.wait(time.Second)
			for range 10 {
				s.serveReads()
				offset := s.write(at, 10*time.Second)
				for _, b := range s.brokers {
					s.until("a follower learns of the commit", 30*time.Millisecond, func() bool { return b.store.HighWatermark(log) > offset })
				}
				s.wait(s.between(0, 200*time.Millisecond))
			}
		})
	}
}

// readFromFollowers isolates leaders in the middle of writes, so that replicas hold tails
// that are later truncated. Meanwhile it reads every replica up to limit. The checker fails the run if
// an offset ever shows two values, or a value that was rejected.
func readFromFollowers(limit func(*broker, topology.LogID) topology.Offset) func(*Sim) {
	return func(s *Sim) {
		s.ready()
		at := s.natural(0)
		log, _ := s.logAt(at)
		readFor := func(d time.Duration) {
			for end := s.now + d; s.now < end; s.wait(s.between(time.Millisecond, 100*time.Millisecond)) {
				s.serveReads()
				for _, b := range s.brokers {
					if b.up {
						s.check.show(b, log, 0, limit(b, log))
					}
				}
			}
		}
		for range 3 {
			s.write(at, 20*time.Second)
			old := s.brokers[s.latest(at).Leader]
			s.beginAt(old, at)
			s.wait(s.between(0, 3*time.Millisecond))
			s.alone(old, true)
			s.beginAt(old, at)
			readFor(2 * time.Second)
			s.write(at, 20*time.Second)
			s.alone(old, false)
			readFor(3 * time.Second)
		}
	}
}

// P14: followers and former leaders show only committed records.
func TestP14FollowersShowOnlyCommittedRecords(t *testing.T) {
	t.Parallel()
	script(t, 5, Config{}, readFromFollowers(func(b *broker, log topology.LogID) topology.Offset { return b.store.Info(log).HighWatermark }))

	err := tryScript(5, Config{}, readFromFollowers(func(b *broker, log topology.LogID) topology.Offset { return b.store.Info(log).End }))
	if err == nil || !strings.Contains(err.Error(), "was below a high watermark") {
		t.Errorf("reading up to the end of the log was not caught: %.900v", err)
	}
}
