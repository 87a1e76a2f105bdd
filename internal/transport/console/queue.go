package console

import (
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// shownEntries is how many of a queue's oldest entries its page lists.
const shownEntries = 20

// queueView is the part of a group's page that only a work queue has.
type queueView struct {
	topology.QueueCounts
	Settings *topology.QueueSettings // nil in the lag monitor
	Entries  []entryRow
}

type entryRow struct{ topology.QueueEntry }

func (e entryRow) URL() string { return recordURL(e.Topic, e.Partition, e.Offset) }

// loadQueue returns nil for a consumer group. The lag monitor has no detail, and shows only counts.
func loadQueue(r *request, g lag.GroupStatus, detail topology.GroupDetail) (*queueView, error) {
	if detail.Queue == nil {
		if r.Broker != nil || g.Queue == nil {
			return nil, nil
		}
		return &queueView{QueueCounts: *g.Queue}, nil
	}
	v := &queueView{Settings: detail.Queue}
	for _, p := range detail.Partitions {
		v.Add(&p.Queue.QueueCounts)
	}
	entries, err := r.Broker.Queues.QueueEntries(r.ctx, r.Caller, detail.Name, "", shownEntries)
	for _, e := range entries {
		v.Entries = append(v.Entries, entryRow{e})
	}
	return v, err
}
