//go:build integration

package sim

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// pin notes what somebody could read at an offset: it never changes, and stands nowhere else.
func (c *checker) pin(b *broker, log topology.LogID, o topology.Offset, value string) {
	s := c.s
	m := c.shown[log]
	if m == nil {
		m = map[topology.Offset]string{}
		c.shown[log] = m
	}
	if old, ok := m[o]; ok {
		if old != value {
			s.fail("offset %d of %s shows %s at b%d, and was %s", o, s.logName(log), value, b.ordinal, old)
		}
		return
	}
	a := c.attempts[value]
	switch {
	case a == nil:
		s.fail("offset %d of %s shows %q at b%d, which nobody wrote", o, s.logName(log), value, b.ordinal)
	case a.log != log:
		s.fail("offset %d of %s shows %s at b%d, which was written to %s", o, s.logName(log), value, b.ordinal, s.logName(a.log))
	case a.fate == refused:
		s.fail("offset %d of %s shows %s at b%d, which was refused", o, s.logName(log), value, b.ordinal)
	}
	if p, ok := c.where[value]; ok {
		s.fail("%s stands at %d and at %d of %s", value, p.offset, o, s.logName(log))
	}
	m[o], c.where[value] = value, place{log, o}
}

// show reads what a broker would serve of a log, [from, to), and pins it.
func (c *checker) show(b *broker, log topology.LogID, from, to topology.Offset) {
	for at := from; at < to; {
		res, buf, err := b.store.ReadTo(log, at, to, 64<<10, c.buf)
		c.buf = buf
		if b.disk.fs.Crashed() {
			return
		}
		if err != nil {
			c.s.fail("b%d cannot read %s at %d below its high watermark %d: %v", b.ordinal, c.s.logName(log), at, to, err)
		}
		if len(res.Damaged) > 0 {
			c.s.fail("b%d: %s is damaged at %v", b.ordinal, c.s.logName(log), res.Damaged)
		}
		if res.Next <= at {
			return
		}
		for _, pendingBatch := range res.Batches {
			records, err := c.dec.Decode(pendingBatch.Bytes)
			if err != nil {
				c.s.fail("b%d: %s at %d: %v", b.ordinal, c.s.logName(log), at, err)
			}
			for _, r := range records {
				if r.Offset >= from && r.Offset < to {
					c.pin(b, log, r.Offset, string(r.Value))
				}
			}
			if c.s.cfg.Retention {
				c.wholeLog(log).batches[pendingBatch.Header.BaseOffset] = pendingBatch.Header
			}
			c.pinHoles(b, log, pendingBatch.Header)
		}
		at = res.Next
	}
}

// advanced is called when a broker moves a high watermark. What lies below it is on a majority (P1), and the same
// everywhere.
func (c *checker) advanced(b *broker, log topology.LogID, hw topology.Offset) {
	end := b.store.Info(log).End
	was := b.disk.marks[log]
	if hw <= was || c.s.deleted(log) {
		return
	}
	if to := min(hw, end); to > was {
		c.show(b, log, max(was, b.store.Info(log).Start), to)
		b.disk.marks[log] = to
	}
}

// onMajority checks that a majority of the replicas of a generation holds a log up to a high watermark that a broker
// moves to (P1). What a decision ended below is on a majority already.
func (c *checker) onMajority(b *broker, log topology.LogID, hw topology.Offset) {
	s := c.s
	if hw <= c.proved[log] || hw <= c.ended[log] || s.deleted(log) {
		return
	}
	text := ""
	for _, g := range b.replica.gens {
		if !g.Contains(s.tokenOf(log)) {
			continue
		}
		if e, ok := c.made[g.ID()].Ended(log); ok && hw <= e.End {
			c.proved[log] = hw
			return
		}
		n := 0
		for _, r := range g.Replicas {
			if d := c.disks[r.Disk]; d != nil && d.held[log] >= hw {
				n++
			}
		}
		if n >= topology.Majority(len(g.Replicas)) {
			c.proved[log] = hw
			return
		}
		text += fmt.Sprintf(" %s: %d of %d;", s.genName(g.ID()), n, len(g.Replicas))
	}
	s.fail("b%d moves the high watermark of %s to %d, which no majority holds:%s", b.ordinal, s.logName(log), hw, text)
}

// filled is called when repair has added to a log: what it shows now is what it should have shown all along.
func (c *checker) filled(b *broker, log topology.LogID) {
	info := b.store.Info(log)
	b.disk.marks[log] = 0
	c.advanced(b, log, b.store.HighWatermark(log))
	b.disk.marks[log] = info.HighWatermark
}
