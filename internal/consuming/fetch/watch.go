package fetch

import (
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A Watch reports which logs of a list have changed, at a cost that does not depend on the length of
// the list. One goroutine uses it at a time.
type Watch struct {
	// Wake is signaled when Take has something to report.
	Wake chan struct{}

	set   *watchSet
	slots []watchSlot // this and the following fields are under set.mu
	queue []int       // indexes of the slots with queued set
	all   bool        // any log may have changed
}

type watchSlot struct {
	log            topology.LogID
	active, queued bool
}

// watchSet holds the open watches of a Reader.
type watchSet struct {
	mu    sync.Mutex
	open  map[*Watch]struct{}
	byLog map[topology.LogID][]watcher
}

type watcher struct {
	watch *Watch
	slot  int
}

// NewWatch returns a Watch of no logs. The caller must close it.
func (rd *Reader) NewWatch() *Watch {
	w := &Watch{Wake: make(chan struct{}, 1), set: &rd.watches}
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	w.set.open[w] = struct{}{}
	return w
}

// Resize changes the length of the list. New slots watch nothing.
func (w *Watch) Resize(n int) {
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	if n >= len(w.slots) {
		w.slots = append(w.slots, make([]watchSlot, n-len(w.slots))...)
		return
	}
	for i := n; i < len(w.slots); i++ {
		w.unwatch(i)
	}
	w.queue = slices.DeleteFunc(w.queue, func(i int) bool { return i >= n })
	if w.slots = w.slots[:n]; n < cap(w.slots)/2 {
		w.slots, w.queue = slices.Clone(w.slots), slices.Clone(w.queue)
	}
}

// Set makes slot i watch log. The caller reads the log afterwards, so that it misses no change.
func (w *Watch) Set(i int, log topology.LogID) {
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	if s := &w.slots[i]; !s.active || s.log != log {
		w.unwatch(i)
		s.log, s.active = log, true
		w.set.byLog[log] = append(w.set.byLog[log], watcher{w, i})
	}
}

func (w *Watch) unwatch(i int) {
	s := &w.slots[i]
	if !s.active {
		return
	}
	s.active = false
	list := w.set.byLog[s.log]
	last := len(list) - 1
	if last == 0 {
		delete(w.set.byLog, s.log)
		return
	}
	list[slices.Index(list, watcher{w, i})] = list[last]
	list[last] = watcher{}
	w.set.byLog[s.log] = list[:last]
}

// Take appends the slots whose logs have changed since the previous call. If all is set, the caller
// must assume that every log has changed.
func (w *Watch) Take(slots []int) (_ []int, all bool) {
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	for _, i := range w.queue {
		w.slots[i].queued = false
	}
	slots, all = append(slots, w.queue...), w.all
	w.queue, w.all = w.queue[:0], false
	select {
	case <-w.Wake:
	default:
	}
	return slots, all
}

// Close ends the watch.
func (w *Watch) Close() {
	w.Resize(0)
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	delete(w.set.open, w)
}

func (s *watchSet) changed(log topology.LogID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.byLog[log] {
		if w := r.watch; !w.slots[r.slot].queued {
			w.slots[r.slot].queued, w.queue = true, append(w.queue, r.slot)
			wait.Signal(w.Wake)
		}
	}
}

func (s *watchSet) changedAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := range s.open {
		w.all = true
		wait.Signal(w.Wake)
	}
}
