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
	// CanDeadLetter is false if the group is known to have no dead letters.
	CanDeadLetter bool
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
	v.CanDeadLetter = len(v.Rows) > 0 && mayHaveLetters(r)
	return v
}

func mayHaveLetters(r *request) bool {
	settings, err := r.Broker.GroupAdmin.GroupSettings(r.ctx, r.Caller, r.Group())
	return err != nil || settings.MaxDeliveries > 0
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
	if err := r.authorize(core.OpRead, core.ResourceGroup, r.Group()); err != nil {
		return "", err
	}
	if !r.hasConfirmed([]any{t.ID}) {
		return "", reviewSkip(r, t, skip)
	}
	err = r.Broker.Blocked.SkipRecord(r.ctx, r.Caller, r.Group(), skip)
	notice := fmt.Sprintf("Skipped the record at offset %d.", skip.Offset)
	if skip.DeadLetter {
		notice = fmt.Sprintf("The record at offset %d becomes a dead letter within seconds.", skip.Offset)
	}
	if errors.Is(err, topology.ErrConflict) {
		r.warn(nothingChanged + " This request has neither skipped the record nor written a dead letter.")
	}
	notice += " Its member continues within seconds, or when its running call has ended."
	return r.finish(err, link("/ui/group", "group", r.Group()), notice)
}

// reviewSkip returns a review, or an error if the group is not held up by the record.
func reviewSkip(r *request, t topology.Topic, skip topology.SkipRequest) error {
	g, err := describeGroup(r)
	if err != nil {
		return err
	}
	if g.HasPassed(&topology.BlockedRecord{Topic: skip.Topic, Partition: skip.Partition, Offset: skip.Offset, Records: 1}) {
		return fmt.Errorf("%w: the group has already passed offset %d", topology.ErrConflict, skip.Offset)
	}
	for _, p := range g.Partitions {
		if p.Topic == skip.Topic && p.Partition == skip.Partition && skip.Offset >= p.End {
			return core.Invalid("offset %d: the partition ends before offset %d", skip.Offset, p.End)
		}
	}
	if err := checkIsReported(r, skip); err != nil {
		return err
	}

	action, fate := "Skip record", "It will not be delivered to the group again."
	if skip.DeadLetter {
		action, fate = "Dead-letter record", "It becomes a dead letter, which you can redeliver later."
	}
	effect := fmt.Sprintf("%s gives up 1 record: offset %d of %s / %d. %s\n\nThe group still receives every other record that it has not finished, "+
		"including the rest of a batch.", r.Group(), skip.Offset, skip.Topic, skip.Partition, fate)
	return r.confirm(action, effect, t.ID)
}

// checkIsReported fails if members report other records of the partition. A mistyped offset would give up
// a good record.
func checkIsReported(r *request, skip topology.SkipRequest) (mismatch error) {
	list, _ := r.Broker.Blocked.ListBlocked(r.ctx, r.Caller, r.Group()) // a skip needs no report
	for _, b := range list.Records {
		if b.Topic != skip.Topic || b.Partition != skip.Partition {
			continue
		}
		if b.Offset <= skip.Offset && skip.Offset < b.End() {
			return nil
		}
		mismatch = core.Invalid("offset %d: the group is blocked at %s from offset %d; to give up another one, use 'broker groups skip' with --force",
			skip.Offset, countOf(b.Records, "record"), b.Offset)
	}
	return mismatch
}
