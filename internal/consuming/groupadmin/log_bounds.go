package groupadmin

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// topicBounds holds the bounds of the partitions that a broker leads. Those never written are
// listed only in response to a request for a single topic.
type topicBounds struct {
	Topic uuid.UUID         `json:"topic"`
	Logs  []partitionBounds `json:"logs"`
}

type partitionBounds struct {
	Partition topology.Partition `json:"partition"`
	Start     topology.Offset    `json:"start"`
	End       topology.Offset    `json:"end"` // high watermark
	// Transactions is set for a log that has any. Its HighWatermark equals End.
	Transactions *core.TxnBounds `json:"transactions,omitempty"`
	// Size is set only in response to a request for a single topic.
	Size *committed.Size `json:"size,omitempty"`
	// Backlogs responds to a backlogsHint.
	Backlogs map[topology.Offset]committed.Backlog `json:"backlogs,omitempty"`
}

func (l partitionBounds) bounds() committed.Bounds {
	if l.Transactions != nil {
		return committed.Bounds{Start: l.Start, TxnBounds: *l.Transactions}
	}
	return committed.Plain(data.LogInfo{Start: l.Start, HighWatermark: l.End})
}

// logBounds holds the bounds of some topics' logs, as reported by their leaders.
type logBounds struct {
	reported map[topology.LogID]partitionBounds
	missing  call.Ranges
	err      error // nil if no range is missing
}

// of returns the bounds of a partition of one of the topics, and whether they are known.
func (e logBounds) of(t *topology.Topic, p topology.Partition) (committed.Bounds, bool) {
	return e.reported[t.Log(p)].bounds(), !e.missing.Contains(t.PartitionToken(p))
}

// records returns the number of records in the known partitions of t.
func (e logBounds) records(t *topology.Topic) (n int64) {
	for p := range topology.Partition(t.Partitions) {
		bounds, _ := e.of(t, p)
		n += bounds.Lag(0, t.MarginsOf(p))
	}
	return n
}

// Ends returns the leaders' reports about the partitions of t. It omits the partitions that no leader
// serves now.
func (ad *Admin) Ends(ctx context.Context, t topology.Topic) map[topology.Partition]committed.Report {
	known := map[topology.Partition]committed.Report{}
	for log, l := range ad.gatherBounds(ctx, []topology.Topic{t}, []uuid.UUID{t.ID}, nil, 0).reported {
		known[log.Partition] = committed.Report{Bounds: l.bounds(), Size: l.Size}
	}
	return known
}

// Bounds fetches the bounds of the topics' logs from their leaders, without waiting for an election.
// The leaders also measure the backlogs at the given offsets, unless this broker has the log. The
// function that it returns also reports whether a partition's bounds are known.
func (ad *Admin) Bounds(ctx context.Context, topics []topology.Topic, backlogs map[topology.LogID][]topology.Offset) func(*topology.Topic, topology.Partition) (committed.Report, bool) {
	e := ad.gatherBounds(ctx, topics, idsOf(topics), ad.hintFor(topics, backlogs), 0)
	return func(t *topology.Topic, p topology.Partition) (committed.Report, bool) {
		bounds, known := e.of(t, p)
		return committed.Report{Bounds: bounds, Backlogs: e.reported[t.Log(p)].Backlogs}, known
	}
}

// logBounds fetches the bounds of the topics, without their sizes.
func (ad *Admin) logBounds(ctx context.Context, topics []topology.Topic, patience time.Duration) logBounds {
	return ad.gatherBounds(ctx, topics, idsOf(topics), nil, patience)
}

// idsOf returns a request for the bounds of the topics, without their sizes.
func idsOf(topics []topology.Topic) []uuid.UUID {
	ids := make([]uuid.UUID, 0, len(topics)+1)
	for _, t := range topics {
		ids = append(ids, t.ID)
	}
	if len(ids) == 1 {
		ids = append(ids, uuid.Nil) // a request for a single topic would get the detailed response
	}
	return ids
}

func (ad *Admin) gatherBounds(ctx context.Context, topics []topology.Topic, ids []uuid.UUID, hint json.RawMessage, patience time.Duration) logBounds {
	byID := make(map[uuid.UUID]topology.Topic, len(topics))
	for _, t := range topics {
		byID[t.ID] = t
	}
	gathered := ad.ends.WithHint(hint).Gather(ctx, call.PartitionsOf(topics...), ids, patience)
	e := logBounds{reported: map[topology.LogID]partitionBounds{}, missing: gathered.Missing, err: gathered.Err()}
	for _, part := range gathered.Parts {
		for _, of := range part.Value {
			t := byID[of.Topic]
			for _, l := range of.Logs {
				isValid := l.Partition >= 0 && int(l.Partition) < t.Partitions && l.Start >= 0 && l.End >= l.Start
				if isValid && part.Ranges.Contains(t.PartitionToken(l.Partition)) {
					e.reported[t.Log(l.Partition)] = l
				}
			}
		}
	}
	return e
}

func (ad *Admin) handleEnds(ctx context.Context, ids []uuid.UUID, ranges call.Ranges) ([]topicBounds, error) {
	isDetailed := len(ids) == 1
	list := []topicBounds{}
	for _, id := range ids {
		if id == uuid.Nil {
			continue
		}
		// A leader may have missed a topic's creation. The caller would take an omitted log for empty.
		err := ad.cfg.Cluster.Topics.Fetch(ctx, id, "")
		if err != nil {
			return nil, fmt.Errorf("%w: the leader has not learned the topic yet: %v", topology.ErrUnavailable, err)
		}
		t, exists := ad.cfg.Cluster.Topics.ByID(id)
		if !exists {
			continue
		}
		of := topicBounds{Topic: id}
		for p := range topology.Partition(t.Partitions) {
			if !ranges.Contains(t.PartitionToken(p)) {
				continue
			}
			l := ad.ledBounds(ctx, &t, p, isDetailed)
			if isDetailed || l.End > 0 {
				of.Logs = append(of.Logs, l)
			}
		}
		if len(of.Logs) > 0 {
			list = append(list, of)
		}
	}
	ad.addBacklogs(ctx, list, call.Hint(ctx))
	return list, nil
}

// ledBounds returns the bounds of a partition that this broker leads.
func (ad *Admin) ledBounds(ctx context.Context, t *topology.Topic, p topology.Partition, withSize bool) partitionBounds {
	log := t.Log(p)
	knowsSize := withSize && ad.cfg.Ring.HoldsAllRecords(log, t.Layout()) // first, since a copy may finish meanwhile
	info := ad.cfg.Cluster.Logs.Info(log)
	b := ad.cfg.Reads.Reader.EstimateBounds(ctx, log, info)
	l := partitionBounds{Partition: p, Start: b.Start, End: b.HighWatermark}
	if b.Transactional {
		l.Transactions = new(b.TxnBounds)
	} else { // records on a quorum count even if this broker has not written them yet
		l.End = max(l.End, ad.cfg.Cluster.Logs.HighWatermark(log))
	}
	if knowsSize {
		l.Size = &committed.Size{Bytes: info.Bytes, Segments: info.Segments, Newest: info.Newest.UTC()}
		if !t.Config.Tiered() { // otherwise the oldest record may be in the archive
			l.Size.Oldest = info.Oldest.UTC()
		}
	}
	return l
}
