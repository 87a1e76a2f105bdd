package outbox

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

const (
	// producerIDBase plus the outbox partition is the producer id of its batches. It is in the range of
	// brokers' ids, which no client can use.
	producerIDBase = 1 << 62

	readBytes = 256 << 10
	// maxSearchBytes bounds the search of one call, so that a long one makes progress.
	maxSearchBytes = 32 << 20
	// anonymousAge is a little less than the age at which compaction removes a batch's producer id.
	anonymousAge = 55 * time.Minute
)

var errInProgress = fmt.Errorf("%w: an earlier attempt to write the batch is in progress", topology.ErrUnavailable)

// partitions are the logs that this broker may lead.
type partitions interface {
	// bounds returns the generation in which this broker leads p, the log's start, and an end that is
	// committed and covers all earlier generations.
	bounds(t *topology.Topic, p topology.Partition) (_ topology.Version, start, end topology.Offset, _ error)
	read(ctx context.Context, t *topology.Topic, p topology.Partition, from topology.Offset, buf []byte) (data.ReadResult, []byte, error)
	// Append is that of Producer.
	Append(ctx context.Context, generation topology.Version, t *topology.Topic, p topology.Partition, batch []byte) (topology.Offset, error)
	// CheckReplicas is that of Producer.
	CheckReplicas(ctx context.Context, t *topology.Topic, p topology.Partition, end topology.Offset, version topology.Version) error
}

// target stores each batch of a transaction exactly once, at its partition's leader (H2).
//
// The header of the batch names the transaction. The leader searches the log for it from the batch's
// floor on, and appends it in the same generation if it is missing. The search is normally empty or
// short, because the floor is only a few milliseconds old.
//
// Producer deduplication would save the search, but it forgets: by age, by count, and when a new leader
// cannot load its state. An outbox retries for as long as an outage lasts.
type target struct {
	logs partitions

	mu       sync.Mutex
	attempts map[batchID]*attempt // those that a search may not see
}

type batchID struct {
	log        topology.LogID
	generation topology.Version
	producer   int64
	sequence   int32
}

// attempt is a search that is followed by an append.
type attempt struct {
	topic   *topology.Topic
	running bool
	// appended means that the batch has an offset in this generation, so it must not get another.
	appended bool
	offset   *topology.Offset // set once it is known to be committed
}

func (tg *target) write(ctx context.Context, t *topology.Topic, w redo.Write) (result redo.WriteResult, _ error) {
	generation, _, _, err := tg.logs.bounds(t, w.Partition)
	if err != nil {
		return result, err
	}
	id := batchID{w.Log(), generation, producerIDBase + int64(w.Outbox), w.Number}
	tg.mu.Lock()
	var state attempt
	if earlier := tg.attempts[id]; earlier != nil {
		state = *earlier
	}
	if state.running {
		tg.mu.Unlock()
		return result, errInProgress
	}
	tg.attempts[id] = &attempt{running: true}
	tg.mu.Unlock()
	defer func() {
		tg.mu.Lock()
		defer tg.mu.Unlock()
		if state.topic, tg.attempts[id] = t, &state; !state.appended {
			delete(tg.attempts, id)
		}
	}()

	found, result, err := tg.search(ctx, t, id, w.Floor)
	switch {
	case err != nil:
		return result, err
	case found != nil:
		state.offset = &found.BaseOffset
		return redo.WriteResult{Offset: state.offset}, tg.logs.CheckReplicas(ctx, t, w.Partition, found.Next(), found.Version)
	case state.offset != nil:
		return redo.WriteResult{Offset: state.offset}, tg.logs.CheckReplicas(ctx, t, w.Partition, *state.offset+topology.Offset(w.Records), generation)
	case result != redo.WriteResult{Floor: w.Floor}:
		state.appended = state.appended && !result.Blind // it may never be found
		return result, nil
	case state.appended:
		return result, errInProgress
	}
	batch := slices.Clone(w.Bytes)
	recordbatch.SetProducer(batch, id.producer, 0, id.sequence)
	offset, err := tg.logs.Append(ctx, generation, t, w.Partition, batch)
	if state.appended = err == nil || isUnknown(err); err != nil {
		return result, err
	}
	state.offset = &offset
	return redo.WriteResult{Offset: &offset}, nil
}

// search looks for a committed batch at or after floor. If it finds none, next.Floor is floor only if
// the search was complete.
func (tg *target) search(ctx context.Context, t *topology.Topic, id batchID, floor topology.Offset) (_ *recordbatch.Header, next redo.WriteResult, _ error) {
	generation, start, end, err := tg.logs.bounds(t, id.log.Partition)
	if err != nil || generation != id.generation {
		return nil, next, topology.ErrNotLeader
	}
	if floor > end { // the log lost its tail, or this leader is deposed
		return nil, redo.WriteResult{Floor: end}, nil
	}
	var buf []byte
	from, blind, searched := max(floor, start), floor < start, 0
	for from < end && searched < maxSearchBytes {
		var res data.ReadResult
		if res, buf, err = tg.logs.read(ctx, t, id.log.Partition, from, buf); err != nil {
			return nil, next, err
		}
		if res.Next <= from {
			return nil, next, fmt.Errorf("%w: the log is not complete here yet", topology.ErrUnavailable)
		}
		blind = blind || len(res.Missing) > 0 || len(res.Damaged) > 0
		for i := range res.Batches {
			h := res.Batches[i].Header
			if h.ProducerID == id.producer && h.BaseSequence == id.sequence {
				return &h, next, nil
			}
			blind = blind || h.ProducerID < 0 && t.Config.Compacts() && time.Since(time.UnixMilli(h.AppendTime())) > anonymousAge
			searched += h.Size()
		}
		from = res.Next
	}
	// A blind search never leads straight to an append. The call may be a delayed duplicate, and only
	// the outbox knows whether the batch is still needed.
	if blind || from < end {
		return nil, redo.WriteResult{Floor: from, Blind: blind}, nil
	}
	return nil, redo.WriteResult{Floor: floor}, nil
}

// sweep forgets the attempts that a search would see, and those of past generations.
func (tg *target) sweep() {
	tg.mu.Lock()
	attempts := maps.Clone(tg.attempts)
	tg.mu.Unlock()
	for id, a := range attempts {
		if a.running {
			continue
		}
		generation, _, end, err := tg.logs.bounds(a.topic, id.log.Partition)
		if isDeposed(err) || err == nil && (generation != id.generation || a.offset != nil && *a.offset < end) {
			tg.mu.Lock()
			if tg.attempts[id] == a {
				delete(tg.attempts, id)
			}
			tg.mu.Unlock()
		}
	}
}
