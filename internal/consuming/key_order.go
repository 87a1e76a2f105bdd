package consuming

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// This file connects groups to package keyorder (T9). A group has finished the records below its
// durable committed offset. That includes nacked records, which are out of order in any case.

// newKeyOrder returns the gate of all groups, and adds its query to calls.
func (s *Service) newKeyOrder(calls *call.Set) *keyorder.Gate {
	var finished call.Query[keyorder.Query, []topology.PartitionEnd]
	gate := keyorder.New(keyorder.Config{
		Topics: s.cfg.Topics, Lead: s.cluster.Leadership.Lead, HasFinished: s.hasFinished,
		Wake: func(log topology.LogID, group string) { s.members.Notifier.WakeGroup(log, group) },
		Ask: func(ctx context.Context, want call.Want, q keyorder.Query) call.Gathered[[]topology.PartitionEnd] {
			return finished.Gather(ctx, want, q, 0)
		},
	})
	finished = call.NewQuery(calls, "consumers/finished", s.cfg.Ring, call.InternalLogs, gate.Report).WithTimeout(keyorder.QueryTimeout)
	return gate
}

// hasFinished implements keyorder.Config.HasFinished. A commit that is only in memory does not count:
// after a failover, its records would be delivered again behind the later ones of their keys.
func (e *env) hasFinished(ctx context.Context, group keyorder.Reader, t *topology.Topic, records topology.PartitionEnd) bool {
	p := records.Partition
	tp := e.store.Topic(*t)
	if _, err := e.store.Load(tp, p); err != nil {
		return false
	}
	info := e.cfg.Logs.Info(t.Log(p))
	next := t.MarginsOf(p).Skip(max(tp.Lookup(p).DurableOffset(group.Name), info.Start))
	if next >= records.End {
		return true
	}

	// A consumer that commits record by record stops short of trailing markers and removed records.
	hasEmptyOffsets := t.MaySkipOffsets() || e.reader.EstimateBounds(ctx, t.Log(p), info).Transactional
	return hasEmptyOffsets && e.isEmpty(ctx, t, p, data.OffsetRange{From: next, To: records.End})
}

// isEmpty reports whether a consumer would get no record from some offsets. It returns false if it
// cannot read them all, as behind an open transaction.
func (e *env) isEmpty(ctx context.Context, t *topology.Topic, p topology.Partition, r data.OffsetRange) bool {
	readBytes := 1 // the first batch usually has a record
	for r.From < r.To {
		read, err := e.reader.CopyBatches(ctx, t, p, r.From, readBytes)
		if err != nil || ctx.Err() != nil || read.Next <= r.From {
			return false
		}
		if slices.ContainsFunc(read.Batches, func(b data.Batch) bool { return hasRecordIn(b, r) }) {
			return false
		}
		r.From = read.Next
		readBytes = fetch.ReadBytes
	}
	return true
}

// hasRecordIn reports whether b has a record in r. b must not end before r.
func hasRecordIn(b data.Batch, r data.OffsetRange) bool {
	if b.Header.Records == 0 || b.Header.BaseOffset >= r.To {
		return false
	}
	if !b.Header.Sparse() || b.Header.BaseOffset >= r.From {
		return true
	}
	records, _ := new(recordbatch.Decoder).Decode(b.Bytes) // a poll also skips a corrupt batch
	return len(records) > 0 && records[len(records)-1].Offset >= r.From
}
