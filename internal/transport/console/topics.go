package console

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"golang.org/x/sync/errgroup"
)

// topicRow is a topic with its record counts, which include offsets that compaction has emptied.
type topicRow struct {
	core.TopicInfo
	Records, Largest int64 // in all partitions, and in the largest
}

type partitionRow struct {
	core.PartitionInfo
	Records int64
}

// Skew is the ratio of the largest partition to the mean.
func (t topicRow) Skew() string {
	if t.Records == 0 {
		return "–"
	}
	return fmt.Sprintf("%.1f×", float64(t.Largest)*float64(t.Partitions)/float64(t.Records))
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

func showTopics(r *request) (any, error) {
	all, err := r.Broker.Metadata.ListTopics(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	var rows []topicRow
	for _, t := range all {
		if r.matches(t.Name) {
			rows = append(rows, topicRow{TopicInfo: t})
		}
	}
	l := paginate(r, rows)
	var g errgroup.Group
	g.SetLimit(4) // a description may wait for a peer
	for i, row := range l.Rows {
		g.Go(func() error {
			if t, err := describeTopic(r, row.Name); err == nil { // it may just have been deleted
				l.Rows[i] = t
			}
			return r.ctx.Err()
		})
	}
	return l, g.Wait()
}

func showPartitions(r *request) (any, error) {
	t, err := describeTopic(r, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	rows := make([]partitionRow, len(t.Logs))
	for i, p := range t.Logs {
		rows[i] = partitionRow{p, t.RecordsIn(p)}
	}
	return struct {
		Topic topicRow
		List  list[partitionRow]
	}{t, paginate(r, rows)}, nil
}

func deleteTopic(r *request) (string, error) {
	name := r.Get("topic")
	if err := r.confirm("Delete topic", "All records and committed offsets of "+name+" will be deleted. This cannot be undone."); err != nil {
		return "", err
	}
	return "/ui/topics?done=deleted", r.Broker.TopicAdmin.DeleteTopic(r.ctx, r.Caller, name)
}
