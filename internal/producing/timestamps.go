package producing

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// A batch is timely if its highest timestamp is within these distances of its append time, in ms.
const (
	timelyBehind = 60_000
	timelyAhead  = 5_000
)

// untimelyBatches holds the append time of the last batch that was not timely, by a hash of its log.
//
// The append stamp replaces a batch's highest timestamp, which the archive needs later. Decompressing
// every batch again would cost about as much as producing it. Nearly all batches are timely, so their
// append time gives a close bound instead. A collision of hashes only causes more decoding.
type untimelyBatches [1024]atomic.Int64

func (u *untimelyBatches) of(log topology.LogID) *atomic.Int64 {
	return &u[(binary.BigEndian.Uint32(log.Topic[12:])+uint32(log.Partition))%uint32(len(u))]
}

// observe inspects a batch before it is stamped at now.
func (u *untimelyBatches) observe(log topology.LogID, batch []byte, now int64) {
	h, _ := recordbatch.ParseHeader(batch) // it was validated or built here
	if h.BoundsTimestamps() && h.MaxTimestamp >= now-timelyBehind && h.MaxTimestamp <= now+timelyAhead {
		return
	}
	if !h.BoundsTimestamps() {
		now = max(now, h.AppendTime()) // it may keep this stamp
	}
	for last := u.of(log); ; {
		if old := last.Load(); old >= now || last.CompareAndSwap(old, now) {
			return
		}
	}
}

var processStart = time.Now().UnixMilli()

// TimestampBound returns an upper bound of the timestamps in a stored batch, which is at most about a
// minute too high. It reports false if only decoding can tell. This broker must have appended the batch.
func (c *Coalescer) TimestampBound(log topology.LogID, h recordbatch.Header) (ms int64, ok bool) {
	return h.AppendTime() + timelyAhead, h.AppendTime() > max(processStart, c.untimely.of(log).Load())
}

// stamp is the header of a batch with its append time, and the highest timestamp that this replaced.
type stamp struct {
	header       recordbatch.Header
	maxTimestamp int64
	known        bool // false if an earlier attempt had stamped the batch already
}

// stampOf compares a batch with its header from before it was stamped.
func stampOf(before recordbatch.Header, batch []byte) stamp {
	after, _ := recordbatch.ParseHeader(batch)
	if after.BoundsTimestamps() {
		return stamp{header: after, maxTimestamp: after.MaxTimestamp, known: true}
	}
	return stamp{header: after, maxTimestamp: before.MaxTimestamp, known: before.BoundsTimestamps()}
}

// reportCommitted passes a successful append to CoalescerConfig.Committed.
func (c *Coalescer) reportCommitted(a *data.Append, s stamp) {
	if c.cfg.Committed == nil || !s.known {
		return
	}
	s.header.BaseOffset = a.Base
	s.header.Version = a.Version
	c.cfg.Committed(a.Log, s.header, s.maxTimestamp)
}
