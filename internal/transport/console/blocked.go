package console

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxBlockedRows keeps a failure of every partition from burying the rest of a group's page.
const maxBlockedRows = 10

// blockedView shows the records that a group's members fail on or are stuck in.
type blockedView struct {
	Rows       []blockedRow
	More       int
	Incomplete bool
}

type blockedRow struct {
	topology.BlockedRecord
	Passed bool // see topology.GroupDetail.HasPassed
}

func (b blockedRow) URL() string { return recordURL(b.Topic, b.Partition, b.Offset) }

func loadBlocked(r *request, g topology.GroupDetail) (v blockedView) {
	isNative := g.Kafka == nil && g.Queue == nil
	if !isNative || len(g.Members) == 0 {
		return v
	}
	list, err := r.Broker.Blocked.ListBlocked(r.ctx, r.Caller, g.Name)
	v.Incomplete = err != nil || list.Incomplete
	for _, record := range list.Records[:min(len(list.Records), maxBlockedRows)] {
		v.Rows = append(v.Rows, blockedRow{BlockedRecord: record, Passed: g.HasPassed(&record)})
	}
	v.More = len(list.Records) - len(v.Rows)
	return v
}

func readSkip(r *request) (skip topology.SkipRequest, _ error) {
	partition, badPartition := r.number("partition", 32)
	offset, badOffset := r.number("offset", 64)
	if err := cmp.Or(badPartition, badOffset); err != nil {
		return skip, err
	}
	action := r.Get("do")
	if action != "skip" && action != "dead-letter" {
		return skip, core.Invalid("action %.40q: must be skip or dead-letter", action)
	}
	return topology.SkipRequest{
		Topic: r.Get("topic"), Partition: topology.Partition(partition), Offset: topology.Offset(offset), DeadLetter: action == "dead-letter",
	}, nil
}

func skipRecord(r *request) (string, error) {
	skip, err := readSkip(r)
	if err != nil {
		return "", err
	}
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, skip.Topic)
	if err != nil {
		return "", err
	}
	action, effect := "Skip record", "It will not be delivered to the group again."
	if skip.DeadLetter {
		action, effect = "Dead-letter record", "It becomes a dead letter, which you can redeliver later."
	}
	question := fmt.Sprintf("%s will continue after offset %d of %s / %d. %s", r.Group(), skip.Offset, skip.Topic, skip.Partition, effect)
	if err := r.confirm(action, question, t.ID); err != nil {
		return "", err
	}
	err = r.Broker.Blocked.SkipRecord(r.ctx, r.Caller, r.Group(), skip)
	if errors.Is(err, topology.ErrConflict) {
		g, _ := describeGroup(r) // without it, the conflict stands
		if g.HasPassed(&topology.BlockedRecord{Topic: skip.Topic, Partition: skip.Partition, Offset: skip.Offset, Records: 1}) {
			err = nil
		}
	}
	const notice = "The group has passed the record. Its member continues within seconds, or when its running call has ended."
	return r.finish(err, link("/ui/group", "group", r.Group()), notice)
}
