package data

import (
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/core/topology"
)

// fillQueue groups concurrent fills, so that they wait for the disk together. A range has dozens of
// small internal logs, and its new leader serves no groups or queues until it has them all (P6).
//
// The caller whose turn it is runs a group for all that wait. A group has one request for each log.
type fillQueue[T any] struct {
	turn chan struct{} // holds a value while a group runs

	mu      sync.Mutex
	waiting []queuedFill[T]
}

type queuedFill[T any] struct {
	log     topology.LogID
	request T
	done    chan struct{}
}

func newFillQueue[T any]() *fillQueue[T] {
	return &fillQueue[T]{turn: make(chan struct{}, 1)}
}

// do returns once request has been part of a group. run must call take once to get its group, and
// should first acquire its locks, so that the group includes the requests that arrive meanwhile.
func (q *fillQueue[T]) do(log topology.LogID, request T, run func(take func() []T)) {
	done := make(chan struct{})
	q.mu.Lock()
	q.waiting = append(q.waiting, queuedFill[T]{log, request, done})
	q.mu.Unlock()

	select {
	case <-done:
		return
	case q.turn <- struct{}{}:
		defer func() { <-q.turn }()
	}
	for {
		select {
		case <-done:
			return
		default:
			q.runGroup(run)
		}
	}
}

func (q *fillQueue[T]) runGroup(run func(take func() []T)) {
	taken := map[topology.LogID]chan struct{}{}
	run(func() (group []T) {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.waiting = slices.DeleteFunc(q.waiting, func(f queuedFill[T]) bool {
			if taken[f.log] != nil {
				return false
			}
			taken[f.log] = f.done
			group = append(group, f.request)
			return true
		})
		return group
	})
	for _, done := range taken {
		close(done)
	}
}
