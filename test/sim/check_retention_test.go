//go:build integration

package sim

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// wholeLog is the truth that no broker may have: every committed batch of a log, by base offset.
type wholeLog struct {
	batches map[topology.Offset]recordbatch.Header
	deleted topology.Offset // the highest start of any copy
}

func (c *checker) wholeLog(log topology.LogID) *wholeLog {
	if c.whole[log] == nil {
		c.whole[log] = &wholeLog{batches: map[topology.Offset]recordbatch.Header{}}
	}
	return c.whole[log]
}

// bytesFrom returns the size of the committed batches from an offset on.
func (l *wholeLog) bytesFrom(offset topology.Offset) (bytes int64) {
	for base, h := range l.batches {
		if base >= offset {
			bytes += int64(h.Size())
		}
	}
	return bytes
}

// seenStarts identifies the state of a store's starts that was last checked.
type seenStarts struct {
	store *data.Store
	moves uint64
}

// keptUnexpired checks that no copy starts above a committed record that is within its topic's limits (P21).
func (c *checker) keptUnexpired() {
	for _, b := range c.s.brokers {
		if !b.up {
			continue
		}
		now := seenStarts{b.store, b.store.StartMoves()}
		if b.seenStarts == now {
			continue
		}
		b.seenStarts = now
		for _, log := range b.store.Logs() {
			c.expiredBelow(b, log, b.store.Info(log).Start)
		}
	}
}

func (c *checker) expiredBelow(b *broker, log topology.LogID, start topology.Offset) {
	s, l := c.s, c.wholeLog(log)
	p, _ := s.policy(log.Topic)
	for l.deleted < start {
		h, committed := l.batches[l.deleted]
		s.expect(committed, "b%d starts %s at %d, but offset %d was never committed", b.ordinal, s.logName(log), start, l.deleted)
		age, rest := s.ageOf(h), l.bytesFrom(h.Next())
		tooOld := p.RetentionAge > 0 && age > p.RetentionAge
		displaced := p.RetentionBytes > 0 && rest >= p.RetentionBytes
		s.expect(tooOld || displaced, "b%d starts %s at %d, but offset %d is %v old with %d bytes after it, and the limits are %v and %d bytes (P21)",
			b.ordinal, s.logName(log), start, h.BaseOffset, age, rest, p.RetentionAge, p.RetentionBytes)
		l.deleted = h.Next()
	}
}

func (s *Sim) ageOf(h recordbatch.Header) time.Duration {
	return epoch.Add(s.now).Sub(time.UnixMilli(h.AppendTime()))
}

// awaitLimits waits until every replica has applied the limits, with the store's slack.
func (s *Sim) awaitLimits(bound time.Duration) {
	deadline := s.now + bound
	for s.beyondLimits() != "" {
		s.expect(s.now < deadline, "no faults for %s, and still %s (P21)", seconds(bound), s.beyondLimits())
		s.wait(250 * time.Millisecond)
		for _, b := range s.brokers {
			b.revive()
		}
	}
}

// beyondLimits describes a replica whose start is too low, or returns "".
func (s *Sim) beyondLimits() string {
	const maxBatchBytes = 200
	for _, log := range s.logs() {
		p, _ := s.policy(log.Topic)
		l := s.check.wholeLog(log)
		maxBytes := p.RetentionBytes + max(p.RetentionBytes/4, indexInterval) + maxBatchBytes
		maxAge := p.RetentionAge + max(p.RetentionAge/4, time.Second) + 2*retainInterval
		for _, r := range s.latest(s.tokenOf(log)).Replicas {
			b := s.brokers[r.Ordinal]
			if !b.up {
				return fmt.Sprintf("b%d is down", b.ordinal)
			}
			if s.missedOnlyDeleted(b, log) {
				continue
			}
			start := b.store.Info(log).Start
			if bytes := l.bytesFrom(start); p.RetentionBytes > 0 && bytes > maxBytes {
				return fmt.Sprintf("%s has %d bytes from %d at b%d, with a limit of %d", s.logName(log), bytes, start, b.ordinal, p.RetentionBytes)
			}
			first, exists := l.batches[start]
			if exists && p.RetentionAge > 0 && s.ageOf(first) > maxAge {
				return fmt.Sprintf("%s is %v old at %d of b%d, with a limit of %v", s.logName(log), s.ageOf(first), start, b.ordinal, p.RetentionAge)
			}
		}
	}
	return ""
}
