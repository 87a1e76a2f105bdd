package consuming

import (
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/core/topology"
)

// watchers lists the feeds to notify of each partition's next append. A feed is notified once, and
// watches again when it clears its ready bit. Groups that do not read thus cost an append nothing.
type watchers struct {
	mu    sync.Mutex // taken after group.mu
	byLog map[topology.LogID][]*feed
}

// add makes f watch p.
func (w *watchers) add(f *feed, p topology.Partition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if f.watching[p] {
		return
	}
	f.watching[p] = true
	log := topology.LogID{Topic: f.topic, Partition: p}
	w.byLog[log] = append(w.byLog[log], f)
}

// remove ends all watches of f.
func (w *watchers) remove(f *feed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p := range f.watching {
		log := topology.LogID{Topic: f.topic, Partition: topology.Partition(p)}
		if rest := slices.DeleteFunc(w.byLog[log], func(o *feed) bool { return o == f }); len(rest) > 0 {
			w.byLog[log] = rest
		} else {
			delete(w.byLog, log)
		}
	}
}

// take removes and returns the feeds that watch log.
func (w *watchers) take(log topology.LogID) []*feed {
	w.mu.Lock()
	defer w.mu.Unlock()
	feeds := w.byLog[log]
	delete(w.byLog, log)
	for _, f := range feeds {
		f.watching[log.Partition] = false
	}
	return feeds
}
