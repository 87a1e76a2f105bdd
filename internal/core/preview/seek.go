package preview

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// SeekTime reads the time of a seek. The warning is "" unless the time is probably not what the user meant.
func SeekTime(text string, loc *time.Location, now time.Time) (_ time.Time, warning string, _ error) {
	t, err := units.ParseTimeOrAgo(text, loc, now)
	warning = units.TimeWarning(text)
	if warning == "" && t.After(now) {
		warning = fmt.Sprintf("%s is in the future, so the target is the end of the log", t.UTC().Format(time.RFC3339))
	}
	return t, warning, err
}

// Effect counts the records, or a queue's jobs, that a seek affects. The counts are upper bounds,
// because aborted records, transaction markers and compacted records have offsets too.
type Effect struct {
	Skipped  int64 // unfinished ones, including pending retries
	Replayed int64
}

// PartitionSeek is the effect of a seek on one partition.
type PartitionSeek struct {
	topology.PositionChange
	Effect
	HeldBack bool // see topology.SeekRequest.HeldBack
}

// Seek is the effect of a seek on one topic.
type Seek struct {
	Partitions []PartitionSeek
	Total      Effect
	IsQueue    bool
	// RetriesUnknown means that a group could not be described, so Skipped may omit its pending retries.
	RetriesUnknown bool
}

// SeekOf counts the effect of the changes that a dry run of r has returned.
func SeekOf(ctx context.Context, src Source, name string, r topology.SeekRequest, changes []topology.PositionChange) Seek {
	topic, _ := src.Topic(ctx, r.Topic) // without it, margins count as records
	group, err := src.Group(ctx, name)
	if err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		group.Incomplete = true
	}
	s := Seek{IsQueue: group.Queue != nil}
	s.RetriesUnknown = group.Incomplete && !s.IsQueue

	stored := map[topology.Partition]topology.GroupPartition{}
	for _, p := range group.Partitions {
		if p.Topic == r.Topic {
			stored[p.Partition] = p
		}
	}
	isReplay := r.IsReplay(time.Now())
	for _, c := range changes {
		effect := Effect{Skipped: c.MaxSkipped, Replayed: c.MaxRepeated}
		// Without a committed offset, the seek only chooses where a group starts.
		if !s.IsQueue && c.From != nil {
			effect = groupEffect(c, stored[c.Partition], topic.MarginsOf(c.Partition), isReplay)
		}
		s.Partitions = append(s.Partitions, PartitionSeek{c, effect, r.HeldBack(c)})
		s.Total.Skipped += effect.Skipped
		s.Total.Replayed += effect.Replayed
	}
	return s
}

func groupEffect(c topology.PositionChange, p topology.GroupPartition, margins topology.Margins, isReplay bool) (e Effect) {
	from := max(*c.From, p.Start)
	if c.To > from {
		e.Skipped = margins.Count(from, c.To)
	} else {
		e.Replayed = margins.Count(c.To, from)
	}
	keepsRetries := isReplay && e.Skipped == 0
	if !keepsRetries && c.To > p.Start { // they may lie before the target
		e.Skipped += int64(p.Retries)
	}
	return e
}
