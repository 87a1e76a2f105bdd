package margins

import (
	"slices"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Queue holds the runs that this broker has skipped and not recorded yet. It need not survive a
// restart, because every replica reports the same runs. The zero value is empty.
type Queue struct {
	mu   sync.Mutex
	runs map[uuid.UUID][]topology.Margins // by topic and partition
}

// Add reports that the offsets [from, to) of a user topic's log have no records on any broker. It does
// not block.
func (q *Queue) Add(log topology.LogID, from, to topology.Offset) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.runs == nil {
		q.runs = map[uuid.UUID][]topology.Margins{}
	}
	runs, run := q.runs[log.Topic], [2]topology.Offset{from, to}
	runs = append(runs, make([]topology.Margins, max(0, int(log.Partition)+1-len(runs)))...)
	if !slices.Contains(runs[log.Partition], run) {
		runs[log.Partition] = append(runs[log.Partition], run)
	}
	q.runs[log.Topic] = runs
}

func (q *Queue) take() (runs map[uuid.UUID][]topology.Margins) {
	q.mu.Lock()
	defer q.mu.Unlock()
	runs, q.runs = q.runs, nil
	return runs
}

func (q *Queue) putBack(topic uuid.UUID, runs []topology.Margins) {
	for p := range runs {
		for _, run := range runs[p] {
			q.Add(topology.LogID{Topic: topic, Partition: topology.Partition(p)}, run[0], run[1])
		}
	}
}
