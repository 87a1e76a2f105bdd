package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// topicRow is a topic with its record counts, which include offsets that compaction has emptied.
type topicRow struct {
	core.TopicInfo
	Records, Largest int64 // in all partitions, and in the largest
}

// Skew is the ratio of the largest partition to the mean.
func (t topicRow) Skew() string {
	if t.Records == 0 || t.EndUnknown() {
		return "–"
	}
	return fmt.Sprintf("%.1f×", float64(t.Largest)*float64(t.Partitions)/float64(t.Records))
}

// EndUnknown reports whether the counts of records are only lower bounds.
func (t topicRow) EndUnknown() bool {
	return slices.ContainsFunc(t.Logs, func(l core.PartitionInfo) bool { return l.EndUnknown })
}

func describeTopic(r *request, name string) (topicRow, error) {
	info, err := r.Broker.Metadata.DescribeTopic(r.ctx, r.Caller, name)
	t := topicRow{TopicInfo: info}
	for _, p := range info.Logs {
		n := info.RecordsIn(p)
		t.Records, t.Largest = t.Records+n, max(t.Largest, n)
	}
	return t, err
}

type usageRow struct {
	core.TopicInfo
	Usage   topology.TopicUsage // of all brokers
	Readers []string
}

// Partial reports whether no leader has reported on some partition.
func (t usageRow) Partial() bool { return t.Usage.Partitions < t.Partitions }

// Rate returns the records per second.
func (t usageRow) Rate() string {
	rate := float64(t.Usage.Recent) / topology.RateWindow.Seconds()
	if rate > 0 && rate < 10 {
		return fmt.Sprintf("%.2f", rate)
	}
	return formatCount(int64(rate))
}

// topicOrders are the columns that sort the topics, largest first.
var topicOrders = map[string]func(*usageRow) int64{
	"size":       func(t *usageRow) int64 { return t.Usage.Bytes },
	"records":    func(t *usageRow) int64 { return t.Usage.Records },
	"rate":       func(t *usageRow) int64 { return t.Usage.Recent },
	"partitions": func(t *usageRow) int64 { return int64(t.Partitions) },
}

func showTopics(r *request) (any, error) {
	all, err := r.Broker.Metadata.ListTopics(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.ctx, checkTimeout)
	defer cancel()
	groups, groupsErr := r.Broker.GroupAdmin.ListGroups(ctx, r.Caller, "")
	readers := map[string][]string{}
	for _, g := range groups {
		for _, topic := range g.Topics {
			readers[topic] = append(readers[topic], g.Name)
		}
	}
	usage := r.TopicUsage(r.ctx)
	rows := make([]*usageRow, len(all))
	for i, t := range all {
		rows[i] = &usageRow{t, usage[t.ID], readers[t.Name]}
	}
	if key := topicOrders[r.Get("sort")]; key != nil {
		slices.SortStableFunc(rows, func(a, b *usageRow) int { return cmp.Compare(key(b), key(a)) })
	}
	return struct {
		list[*usageRow]
		ReadersErr error
	}{searched(r, rows, func(t *usageRow) []string { return []string{t.Name} }), groupsErr}, nil
}

// showProduceWarning puts a topic's warning, which may be nil, above the page.
func showProduceWarning(r *request, w *core.ProduceWarning) {
	if w != nil {
		r.warn(fmt.Sprintf("Broker %d warned a producer at %s UTC: %s.", w.Broker, formatTime(w.Time.UnixMilli()), w.Text))
	}
}

func showPartitions(r *request) (any, error) {
	t, err := describeTopic(r, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	showProduceWarning(r, t.ProduceWarning)
	page := struct {
		Topic        topicRow
		List         list[core.PartitionInfo]
		Retention    core.TopicRetention
		RetentionErr error
	}{Topic: t, List: paginate(r, t.Logs)}
	if !t.Config.ExpiresUnsettled() {
		page.Retention, page.RetentionErr = r.Broker.Jobs.Retention(r.ctx, r.Caller, t.Name)
	}
	return page, nil
}
