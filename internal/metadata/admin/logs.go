package admin

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// ListLogs implements core.ClusterAdmin. It includes logs that this broker should have but lacks,
// and omits those of deleted or not yet known topics.
func (a *Admin) ListLogs(_ context.Context, _ core.Caller, after *topology.LogID, limit int, names ...string) (topology.Holdings, error) {
	type known struct {
		*topology.Topic
		kind string // in topology.CompanionKinds
	}
	listed, stored, decided := a.findLogs(names)
	topics := map[uuid.UUID]known{}
	for _, t := range listed {
		for i, id := range topology.WithCompanions(t.ID) {
			topics[id] = known{&t, topology.CompanionKinds[i]}
		}
	}
	page := topology.Holdings{Logs: []topology.Holding{}}
	ids := slices.AppendSeq(slices.Clone(stored), maps.Keys(decided))
	slices.SortFunc(ids, topology.CompareLogs)
	for _, id := range slices.Compact(ids) {
		t, ok := topics[id.Topic]
		if !ok || after != nil && topology.CompareLogs(id, *after) <= 0 {
			continue
		}
		if len(page.Logs) == limit {
			page.More = true
			break
		}
		info := a.cfg.Logs.Info(id)
		h := topology.Holding{
			Log: id, Name: t.Name, Positions: t.kind == "positions", Layout: t.Layout(),
			Start: info.Start, End: info.End, HighWatermark: info.HighWatermark, Bytes: info.Bytes, Decided: decided[id],
		}
		if t.kind != "" && !h.Positions { // or a client would take it for the topic's records
			h.Name = "@" + t.kind + ":" + t.Name
		}
		for _, g := range a.cfg.Logs.Gaps(id, info.End) {
			h.Lacks += int64(max(0, min(g.To, info.End)-max(g.From, info.Start)))
		}
		if !id.IsInternal() && a.cfg.ExpiredBytes != nil {
			h.Expired = a.cfg.ExpiredBytes(t.Topic, id.Partition)
		}
		if !id.IsInternal() {
			h.Recent = a.recentRecords(t.Topic, id, info.Newest, info.HighWatermark)
		}
		if h.Recent > 0 {
			h.TopicPartitions = int(t.Partitions)
		}
		page.Logs = append(page.Logs, h)
	}
	return page, nil
}

// findLogs returns the named topics, and those logs of their records that are stored or decided. Without
// names, it returns all topics and logs, including the internal ones.
func (a *Admin) findLogs(names []string) (topics []topology.Topic, stored []topology.LogID, decided map[topology.LogID]topology.OffsetSpan) {
	if len(names) == 0 {
		topics = append(a.cfg.Topics.List(), topology.TopicsTopic, topology.AccountsTopic, topology.GroupsTopic, topology.TransactionStateTopic, topology.OutboxTopic, topology.SchemasTopic, topology.QueuesTopic, topology.SchedulesTopic)
		return topics, a.cfg.Logs.Logs(), a.cfg.Decided()
	}
	decided = map[topology.LogID]topology.OffsetSpan{}
	for _, name := range names {
		t, exists := a.cfg.Topics.Lookup(name)
		if !exists {
			continue
		}
		topics = append(topics, t)
		for p := range topology.Partition(t.Partitions) {
			log := t.Log(p)
			if a.cfg.Logs.Info(log).End > 0 {
				stored = append(stored, log)
			}
			if e, _ := a.cfg.DecidedEnd(log, t.Layout()); e.End > 0 {
				decided[log] = topology.OffsetSpan{From: e.Start, To: e.End}
			}
		}
	}
	return topics, stored, decided
}

// recentRecords counts the records within topology.RateWindow in this broker's copy of a log. It
// returns 0 if the copy cannot tell, which leaves the count to the other replicas.
func (a *Admin) recentRecords(t *topology.Topic, log topology.LogID, newest time.Time, end topology.Offset) int64 {
	since := time.Now().Add(-topology.RateWindow)
	if a.cfg.LocalOffsetForTime == nil || !newest.After(since) {
		return 0
	}
	from, err := a.cfg.LocalOffsetForTime(log, since)
	if err != nil {
		return 0
	}
	return t.MarginsOf(log.Partition).Count(min(from, end), end)
}

// sumStep is the size of one read for a checksum, in bytes.
const sumStep = 256 << 10

// ChecksumLog implements core.ClusterAdmin. Calls run one at a time to limit their disk load.
func (a *Admin) ChecksumLog(ctx context.Context, _ core.Caller, log topology.LogID, from, to topology.Offset, maxBytes int) (topology.Sum, error) {
	var buf []byte
	select {
	case buf = <-a.summing:
	case <-ctx.Done():
		return topology.Sum{}, ctx.Err()
	}
	sum, buf, err := a.sumOf(ctx, log, from, to, maxBytes, buf)
	sum.Compaction = sum.Compaction.Through(a.cfg.Logs.Compaction(log))
	if cap(buf) > 4*sumStep {
		buf = nil
	}
	a.summing <- buf
	return sum, err
}

func (a *Admin) sumOf(ctx context.Context, log topology.LogID, from, to topology.Offset, bytes int, buf []byte) (topology.Sum, []byte, error) {
	from = max(from, a.cfg.Logs.Info(log).Start)
	s := topology.Sum{From: from, To: from, Lacks: []topology.OffsetSpan{}, Compaction: a.cfg.Logs.Compaction(log)}
	var decoder recordbatch.Decoder
	for bytes > 0 && s.To < to {
		if err := ctx.Err(); err != nil {
			return s, buf, err
		}
		res, grown, err := a.cfg.Logs.ReadTo(log, s.To, to, min(bytes, sumStep), buf)
		buf = grown
		if _, ok := errors.AsType[*data.OutOfRange](err); ok { // past the end, or removed by retention
			break
		}
		if err != nil || res.Next == s.To {
			return s, buf, err
		}
		for _, c := range res.Batches {
			if c.Header.BaseOffset < s.Compaction.Target {
				s.Sum += sumOfRecords(&decoder, c)
			} else {
				s.Sum += sumOfBatch(c)
			}
			s.Records += int64(c.Header.Records)
			s.Bytes += int64(len(c.Bytes))
			bytes -= len(c.Bytes)
		}
		s.Lacks = append(s.Lacks, slices.Concat(res.Missing, res.Damaged)...)
		s.To = res.Next
	}
	return s, buf, nil
}

// sumOfRecords hashes the records of a compacted batch. Replicas agree on those, but not on their
// compression, their producer fields or the bounds of empty batches.
func sumOfRecords(decoder *recordbatch.Decoder, c data.Batch) uint64 {
	records, err := decoder.Decode(c.Bytes)
	if err != nil {
		return sumOfBatch(c)
	}
	if len(records) == 0 {
		return 0
	}
	plain := recordbatch.Header{Version: c.Header.Version}.Covering(c.Header.BaseOffset, c.Header.Next())
	c.Bytes, c.Header = new(recordbatch.Builder).Rebuild(nil, plain, records)
	return sumOfBatch(c)
}

// sumOfBatch hashes a batch's CRC and the header fields that the CRC omits. Replicas store
// identical batches (P1).
func sumOfBatch(c data.Batch) uint64 {
	var b [24]byte
	binary.BigEndian.PutUint64(b[0:], uint64(c.Header.BaseOffset))
	binary.BigEndian.PutUint32(b[8:], uint32(c.Header.Length))
	binary.BigEndian.PutUint32(b[12:], uint32(c.Header.Version))
	binary.BigEndian.PutUint32(b[16:], c.Header.CRC)
	binary.BigEndian.PutUint32(b[20:], uint32(c.Header.Records))
	h := fnv.New64a()
	_, _ = h.Write(b[:])
	return h.Sum64()
}
