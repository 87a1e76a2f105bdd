package logview

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Client extends logs to their logical starts (A3). Read still reports an evicted offset as out of
// range, and package fetch then turns to Evicted.
type Client struct {
	Consumed
	evicted Evicted
}

// Info implements consuming.Logs.
func (l Client) Info(log topology.LogID) data.LogInfo {
	info := l.Consumed.Info(log)
	info.Start = l.evicted.Start(log, info.Start)
	return info
}

// OffsetForTime implements consuming.Logs.
func (l Client) OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error) {
	at, err := l.Consumed.OffsetForTime(log, t)
	local := l.Consumed.Info(log).Start // after the search, so that it covers what was evicted meanwhile
	start := l.evicted.Start(log, local)
	if err != nil || at > local || start >= local {
		return max(at, start), err
	}
	if err := l.evicted.checkLease(log); err != nil {
		return 0, err
	}
	ms := t.Add(time.Millisecond - 1).UnixMilli()
	return l.src.Archiver.OffsetForTime(context.Background(), log, start, local, ms) // each read has a deadline
}

// Searched lets the search for the batch of an HTTP transaction reach evicted records (H2).
type Searched struct {
	*data.Store
	evicted Evicted
}

// Info reports the logical start.
func (l Searched) Info(log topology.LogID) data.LogInfo {
	info := l.Store.Info(log)
	info.Start = l.evicted.Start(log, info.Start)
	return info
}

// StartsEnd returns the committed end of the log that holds the logical start of a log. A follower
// may know a lower one.
func (e Evicted) StartsEnd(log topology.LogID) topology.Offset {
	layout := e.src.Topics.Layout(log.Topic)
	if layout == 0 {
		return 0
	}
	end := e.src.Store.HighWatermark(log.Starts())
	decided, leads := e.src.Replication.Inherited(log.Starts(), layout)
	if !leads && end == 0 { // a new replica may not have copied it yet
		decided, _ = e.src.Replication.DecidedEnd(log.Starts(), layout)
	}
	return max(end, decided.End)
}

// Evicted implements fetch.Archive and admin.Archive.
type Evicted struct{ src *Sources }

// Start returns the logical start of a log whose local copy begins at local. The result is exact on
// the leader, and otherwise may be too low: a start that is too high would make consumers skip.
func (e Evicted) Start(log topology.LogID, local topology.Offset) topology.Offset {
	if start, tiered := e.logicalStart(log, local); tiered {
		return start
	}
	return local
}

func (e Evicted) logicalStart(log topology.LogID, local topology.Offset) (_ topology.Offset, tiered bool) {
	if local == 0 {
		return 0, false
	}
	if end := e.StartsEnd(log); end > 0 {
		return min(end-1, local), true
	}
	t, ok := e.src.Topics.ByID(log.Topic)
	if !ok || !e.mayBeTiered(&t) {
		return 0, false
	}
	if _, leads := e.src.Replication.Inherited(log, t.Layout()); leads {
		return 0, false
	}
	deleted := e.src.deleted.below(log)
	return deleted, deleted < local
}

// LocalStart returns the start of the local copy if the log may have evicted records.
func (e Evicted) LocalStart(log topology.LogID) (topology.Offset, bool) {
	local := e.src.Consumed().Info(log).Start
	if _, tiered := e.logicalStart(log, local); !tiered {
		return 0, false
	}
	return local, true
}

// IsTiered reports whether any replica may have evicted records, even if this one has not.
func (e Evicted) IsTiered(log topology.LogID) bool {
	_, tiered := e.logicalStart(log, math.MaxInt64)
	return tiered
}

// TieredEnd returns the archived end of a log that this broker leads, or -1 unless it is tiered.
func (e Evicted) TieredEnd(log topology.LogID) (topology.Offset, error) {
	t, _ := e.src.Topics.ByID(log.Topic)
	if _, _, tiered := e.src.Topics.LocalRetention(&t); !tiered || t.Name == "" {
		return -1, nil
	}
	state, ok := e.src.Archiver.State(log)
	if !ok && e.src.Client().Info(log).HighWatermark > 0 {
		return -1, fmt.Errorf("%w: the partition's archive has not been listed", topology.ErrUnavailable)
	}
	return state.End, nil
}

// checkLease fails unless this broker knows of every deletion of the log's records.
func (e Evicted) checkLease(log topology.LogID) error {
	t, ok := e.src.Topics.ByID(log.Topic)
	if !ok {
		return topology.ErrUnknownTopic
	}
	if _, err := e.src.Serve(t.PartitionToken(log.Partition)); err != nil {
		return fmt.Errorf("%w: only the leader reads the archive", fetch.ErrGap)
	}
	return nil
}

// Read reads evicted records. It fails with fetch.ErrGap unless this broker holds the lease (A5).
func (e Evicted) Read(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, wait bool) (data.ReadResult, error) {
	if err := e.checkLease(log); err != nil {
		return data.ReadResult{}, err
	}
	return e.src.Archiver.Read(ctx, log, from, to, maxBytes, wait)
}

// TimeSpans returns the timestamp bounds of the archived records in [from, to).
func (e Evicted) TimeSpans(ctx context.Context, log topology.LogID, from, to topology.Offset) ([]archive.TimeSpan, error) {
	return e.src.Archiver.TimeSpans(ctx, log, from, to)
}

// ArchivedEnds fails if the topic may have evicted records that this broker cannot list.
func (e Evicted) ArchivedEnds(ctx context.Context, topic uuid.UUID) (map[topology.Partition]topology.Offset, error) {
	if t, _ := e.src.Topics.ByID(topic); !e.src.HasArchive {
		for p := range topology.Partition(t.Partitions) {
			if t.Config.Tiered() || e.StartsEnd(t.Log(p)) > 0 {
				return nil, errors.New("the topic is tiered, and this broker has no archive-url")
			}
		}
	}
	return e.src.Archiver.ArchivedEnds(ctx, topic)
}

// CountExpired returns how many evicted offsets are beyond the limits of p.
func (e Evicted) CountExpired(log topology.LogID, p data.Policy, local int64) (int64, error) {
	return e.src.Archiver.CountExpired(log, p, local)
}
