package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// clientLogs returns the logs as clients see them: with the tail that a new leader has inherited, and
// with their logical starts (A3).
func (n *node) clientLogs() tieredLogs {
	return tieredLogs{consumedLogs{ledLogs{n.store, n}}, evictedLogs{n}}
}

// tieredLogs extends logs to their logical starts. Read still reports an evicted offset as out of
// range, and package fetch then turns to evictedLogs.
type tieredLogs struct {
	consuming.Logs
	evicted evictedLogs
}

// Info implements consuming.Logs.
func (l tieredLogs) Info(log topology.LogID) data.LogInfo {
	info := l.Logs.Info(log)
	info.Start = l.evicted.Start(log, info.Start)
	return info
}

// OffsetForTime implements consuming.Logs.
func (l tieredLogs) OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error) {
	at, err := l.Logs.OffsetForTime(log, t)
	local := l.Logs.Info(log).Start // after the search, so that it covers what was evicted meanwhile
	start := l.evicted.Start(log, local)
	if err != nil || at > local || start >= local {
		return max(at, start), err
	}
	if err := l.evicted.checkLease(log); err != nil {
		return 0, err
	}
	ms := t.Add(time.Millisecond - 1).UnixMilli()
	return l.evicted.n.archiver.OffsetForTime(context.Background(), log, start, local, ms) // each read has a deadline
}

// searchedLogs lets the search for the batch of an HTTP transaction reach evicted records (H2).
type searchedLogs struct {
	*data.Store
	evicted evictedLogs
}

func (l searchedLogs) Info(log topology.LogID) data.LogInfo {
	info := l.Store.Info(log)
	info.Start = l.evicted.Start(log, info.Start)
	return info
}

// startsEnd returns the committed end of the log that holds the logical start of a log. A follower
// may know a lower one.
func (n *node) startsEnd(log topology.LogID) topology.Offset {
	layout := n.catalogue.Layout(log.Topic)
	if layout == 0 {
		return 0
	}
	end := n.store.HighWatermark(log.Starts())
	decided, leads := n.replica.Inherited(log.Starts(), layout)
	if !leads && end == 0 { // a new replica may not have copied it yet
		decided, _ = n.replica.DecidedEnd(log.Starts(), layout)
	}
	return max(end, decided.End)
}

// evictedLogs implements fetch.Archive and admin.Archive.
type evictedLogs struct{ n *node }

// Start returns the logical start of a log whose local copy begins at local. The result is exact on
// the leader, and otherwise may be too low: a start that is too high would make consumers skip.
func (e evictedLogs) Start(log topology.LogID, local topology.Offset) topology.Offset {
	if start, tiered := e.logicalStart(log, local); tiered {
		return start
	}
	return local
}

func (e evictedLogs) logicalStart(log topology.LogID, local topology.Offset) (_ topology.Offset, tiered bool) {
	if local == 0 {
		return 0, false
	}
	if end := e.n.startsEnd(log); end > 0 {
		return min(end-1, local), true
	}
	// A follower that is catching up can learn of an eviction before the logical start that preceded it.
	// The topic's own setting counts even if this broker lacks archive-url.
	t, ok := e.n.catalogue.ByID(log.Topic)
	if _, _, tiered = e.n.catalogue.LocalRetention(&t); !ok || !tiered && !t.Config.Tiered() || t.ID == topology.TopicsTopic.ID {
		return 0, false
	}
	_, leads := e.n.replica.Inherited(log, t.Layout())
	return 0, !leads
}

func (e evictedLogs) LocalStart(log topology.LogID) (topology.Offset, bool) {
	local := consumedLogs{ledLogs{e.n.store, e.n}}.Info(log).Start
	if _, tiered := e.logicalStart(log, local); !tiered {
		return 0, false
	}
	return local, true
}

func (e evictedLogs) IsTiered(log topology.LogID) bool {
	_, tiered := e.logicalStart(log, math.MaxInt64)
	return tiered
}

func (e evictedLogs) TieredEnd(log topology.LogID) (topology.Offset, error) {
	t, _ := e.n.catalogue.ByID(log.Topic)
	if _, _, tiered := e.n.catalogue.LocalRetention(&t); !tiered || t.Name == "" {
		return -1, nil
	}
	state, ok := e.n.archiver.State(log)
	if !ok && e.n.clientLogs().Info(log).HighWatermark > 0 {
		return -1, fmt.Errorf("%w: the partition's archive has not been listed", topology.ErrUnavailable)
	}
	return state.End, nil
}

// checkLease fails unless this broker knows of every deletion of the log's records.
func (e evictedLogs) checkLease(log topology.LogID) error {
	t, ok := e.n.catalogue.ByID(log.Topic)
	if !ok {
		return topology.ErrUnknownTopic
	}
	if _, err := cluster(e).Serve(t.PartitionToken(log.Partition)); err != nil {
		return fmt.Errorf("%w: only the leader reads the archive", fetch.ErrGap)
	}
	return nil
}

func (e evictedLogs) Read(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, wait bool) (data.ReadResult, error) {
	if err := e.checkLease(log); err != nil {
		return data.ReadResult{}, err
	}
	return e.n.archiver.Read(ctx, log, from, to, maxBytes, wait)
}

func (e evictedLogs) TimeSpans(ctx context.Context, log topology.LogID, from, to topology.Offset) ([]archive.TimeSpan, error) {
	return e.n.archiver.TimeSpans(ctx, log, from, to)
}

func (e evictedLogs) ArchivedEnds(ctx context.Context, topic uuid.UUID) (map[topology.Partition]topology.Offset, error) {
	if t, _ := e.n.catalogue.ByID(topic); e.n.objects == nil {
		for p := range topology.Partition(t.Partitions) {
			if t.Config.Tiered() || e.n.startsEnd(t.Log(p)) > 0 {
				return nil, errors.New("the topic is tiered, and this broker has no archive-url")
			}
		}
	}
	return e.n.archiver.ArchivedEnds(ctx, topic)
}

func (e evictedLogs) CountExpired(log topology.LogID, p data.Policy, local int64) (int64, error) {
	return e.n.archiver.CountExpired(log, p, local)
}
