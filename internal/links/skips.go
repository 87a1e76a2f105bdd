package links

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/importing"
)

// skipsPerCommit is how many partitions of a failover share a group commit.
const skipsPerCommit = 256

// skipRequest is all that decides where a partition's margin ends.
type skipRequest struct {
	generation    topology.Version
	state         topology.TopicImport
	floor, margin topology.Offset
}

type finishedSkip struct {
	request skipRequest
	answer  answer
}

// finishedSkips has the margins that this broker has written for the failovers in progress. A wide topic
// can take several requests, each of which goes on where the last one ran out of time. A restart or a
// new leader only repeats a margin.
type finishedSkips struct {
	mu    sync.Mutex
	byLog map[topology.LogID]finishedSkip
}

func (f *finishedSkips) find(log topology.LogID, r skipRequest) (answer, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	skip, exists := f.byLog[log]
	return skip.answer, exists && skip.request == r
}

func (f *finishedSkips) add(log topology.LogID, skip finishedSkip) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byLog == nil {
		f.byLog = map[topology.LogID]finishedSkip{}
	}
	f.byLog[log] = skip
}

// keepUnfinished forgets the skips of all topics but those in the list that are still failing over.
func (f *finishedSkips) keepUnfinished(topics []topology.Topic) {
	unfinished := map[uuid.UUID]bool{}
	for _, t := range topics {
		if t.Import.State == topology.ImportFailingOver {
			unfinished[t.ID] = true
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.byLog, func(log topology.LogID, _ finishedSkip) bool { return !unfinished[log.Topic] })
	if len(f.byLog) == 0 {
		f.byLog = nil // a map does not shrink
	}
}

// skipMargins answers the question of a failover.
func (s *Service) skipMargins(ctx context.Context, q *question) (answers []answer) {
	for partitions := range slices.Chunk(q.Partitions, skipsPerCommit) {
		answers = append(answers, s.skipTogether(ctx, q, partitions)...)
	}
	return answers
}

// partitionSkip is the progress of one partition in skipTogether.
type partitionSkip struct {
	finishedSkip
	unflushed *importing.Partition // nil after an error, or if an earlier request has written the margin
	err       error
}

func (s *Service) skipTogether(ctx context.Context, q *question, partitions []topology.Partition) []answer {
	skips := mapConcurrently(partitions, concurrentTopics, func(p topology.Partition) partitionSkip { return s.beginSkip(ctx, q, p) })

	var unflushed []*importing.Partition
	for _, skip := range skips {
		if skip.unflushed != nil {
			unflushed = append(unflushed, skip.unflushed)
		}
	}
	_ = s.cfg.Importer.Flush(ctx, unflushed...) // each has its own error

	answers := make([]answer, len(partitions))
	for i, skip := range skips {
		if skip.unflushed != nil {
			skip.err = skip.unflushed.Err()
		}
		if skip.err == nil {
			s.skips.add(q.Topic.Log(partitions[i]), skip.finishedSkip)
		} else {
			skip.answer.Problem = skip.err.Error()
		}
		answers[i] = skip.answer
		answers[i].Partition = partitions[i]
	}
	return answers
}

var errOutOfTime = errors.New("its margin is not written yet")

func (s *Service) beginSkip(ctx context.Context, q *question, p topology.Partition) (skip partitionSkip) {
	t := &q.Topic
	generation, err := s.cfg.Led.Lead(t.PartitionToken(p))
	if err != nil {
		return partitionSkip{err: err}
	}
	skip.request = skipRequest{generation: generation, state: t.Import, floor: q.Floors[p], margin: q.Margin}
	earlier, isFinished := s.skips.find(t.Log(p), skip.request)
	if isFinished {
		skip.answer = earlier
		return skip
	}
	if ctx.Err() != nil {
		return partitionSkip{err: errOutOfTime}
	}

	part, err := s.cfg.Importer.Open(*t, p)
	if err != nil {
		return partitionSkip{err: err}
	}
	skip.answer, err = s.skipMargin(ctx, part, q.Floors[p], q.Margin)
	switch {
	case err != nil:
		skip.err = err
	case ctx.Err() != nil: // the search for the last record may have stopped early
		skip.err = errOutOfTime
	default:
		skip.unflushed = part
	}
	return skip
}
