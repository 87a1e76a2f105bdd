package groupadmin

import (
	"context"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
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
}

func (l partitionBounds) bounds() committed.Bounds {
	if l.Transactions != nil {
		return committed.Bounds{Start: l.Start, TxnBounds: *l.Transactions}
	}
	return committed.Plain(data.LogInfo{Start: l.Start, HighWatermark: l.End})
}

// logBounds holds log bounds as reported by the leaders. For other logs it falls back to the local
// bounds, which lag on a follower and are zero on a broker that is not a replica.
type logBounds struct {
	logs     clusterview.Logs
	reported map[topology.LogID]partitionBounds
}

// info returns the bounds of log.
func (e logBounds) info(log topology.LogID) committed.Bounds {
	info := e.logs.Info(log)
	if l, ok := e.reported[log]; ok && (l.End >= info.HighWatermark || l.Transactions != nil) {
		return l.bounds()
	}
	return committed.Plain(info)
}

// records returns the number of records in t, memoized in known.
func (e logBounds) records(t topology.Topic, known map[uuid.UUID]int64) int64 {
	n, ok := known[t.ID]
	if !ok {
		for p := range topology.Partition(t.Partitions) {
			n += e.info(t.Log(p)).Lag(0, t.MarginsOf(p))
		}
		known[t.ID] = n
	}
	return n
}

// Ends returns the bounds of the partitions of t that peers lead or that have transactions. It omits
// peers that do not respond in time.
func (ad *Admin) Ends(ctx context.Context, t topology.Topic) map[topology.Partition]committed.Bounds {
	known := map[topology.Partition]committed.Bounds{}
	for log, l := range ad.logBounds(ctx, []topology.Topic{t}).reported {
		known[log.Partition] = l.bounds()
	}
	return known
}

// logBounds fetches the bounds of the topics' partitions from their leaders.
func (ad *Admin) logBounds(ctx context.Context, topics []topology.Topic) logBounds {
	e := logBounds{logs: ad.cfg.Cluster.Logs, reported: map[topology.LogID]partitionBounds{}}
	known := make(map[uuid.UUID]topology.Topic, len(topics))
	ids := make([]uuid.UUID, 0, len(topics))
	for _, t := range topics {
		if _, twice := known[t.ID]; twice {
			continue
		}
		if known[t.ID] = t; !ad.cfg.Cluster.LeadsAll(t) {
			ids = append(ids, t.ID)
		}
		for _, l := range ad.ledBounds(ctx, t) {
			if l.Transactions != nil {
				e.reported[t.Log(l.Partition)] = l
			}
		}
	}
	if len(ids) == 0 {
		return e
	}
	for _, r := range clusterview.AskLeaders(ctx, ad.cfg.Cluster, ad.ends, ids) {
		if r.Err != nil {
			ad.cfg.Logger.Debug().Err(r.Err).Int("peer", int(r.Broker)).Msg("failed to fetch log bounds from leader; reporting local bounds")
		}
		for _, of := range r.Value {
			t, ok := known[of.Topic]
			for _, l := range of.Logs {
				// Two brokers may briefly both claim leadership.
				if log := t.Log(l.Partition); ok && l.Partition >= 0 && int(l.Partition) < t.Partitions && l.Start >= 0 && l.End >= l.Start && l.End >= e.reported[log].End {
					e.reported[log] = l
				}
			}
		}
	}
	return e
}

// ledBounds returns the bounds of the partitions of t that this broker leads.
func (ad *Admin) ledBounds(ctx context.Context, t topology.Topic) (list []partitionBounds) {
	for p := range topology.Partition(t.Partitions) {
		if !ad.cfg.Cluster.Leads(t, p) {
			continue
		}
		b := ad.cfg.Reads.Reader.EstimateBounds(ctx, t.Log(p), ad.cfg.Cluster.Logs.Info(t.Log(p)))
		l := partitionBounds{Partition: p, Start: b.Start, End: b.HighWatermark}
		if b.Transactional {
			l.Transactions = new(b.TxnBounds)
		}
		list = append(list, l)
	}
	return list
}

func (ad *Admin) handleEnds(ctx context.Context, ids []uuid.UUID) ([]topicBounds, error) {
	list := []topicBounds{}
	for _, id := range ids {
		t, ok := ad.cfg.Cluster.Topics.ByID(id)
		if !ok {
			continue
		}
		of := topicBounds{Topic: id, Logs: ad.ledBounds(ctx, t)}
		if len(ids) > 1 {
			of.Logs = slices.DeleteFunc(of.Logs, func(l partitionBounds) bool { return l.End == 0 })
		}
		if len(of.Logs) > 0 {
			list = append(list, of)
		}
	}
	return list, nil
}

// Bounds fetches the bounds of the topics' logs from their leaders.
func (ad *Admin) Bounds(ctx context.Context, topics []topology.Topic) func(topology.LogID) committed.Bounds {
	return ad.logBounds(ctx, topics).info
}
