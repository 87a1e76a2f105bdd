package topics

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// dropper removes the data of deleted topics. A produce request that found the topic before its
// deletion can still write to it, so the dropper keeps checking for lateWriteWindow.
type dropper struct {
	cfg        *Config
	departures *departures
	wake       signal // has Run call dropPending

	mu       sync.Mutex
	dropping map[uuid.UUID]*dropState
}

// lateWriteWindow is longer than any produce request can take.
const lateWriteWindow = 10 * time.Minute

type dropState struct {
	topic   topology.Topic
	since   time.Time
	dropped bool // the last attempt succeeded, and no data has appeared since
	busy    bool // an attempt is in progress
}

// schedule marks t for dropPending. It does no I/O, because the caller holds a partition's lock.
func (d *dropper) schedule(t topology.Topic) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.dropping[t.ID] == nil {
		d.dropping[t.ID] = &dropState{topic: t, since: time.Now()}
	}
}

// isDropping reports whether the topic was deleted so recently that late writes may still arrive.
func (d *dropper) isDropping(id uuid.UUID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.dropping[id] != nil
}

// dropPending drops the data of all scheduled topics.
func (d *dropper) dropPending() {
	for {
		state := d.nextPending()
		if state == nil {
			return
		}
		d.departures.watch()
		err := d.drop(state.topic.ID)
		d.mu.Lock()
		state.busy, state.dropped = false, err == nil
		d.mu.Unlock()
		if err != nil {
			d.cfg.Logger.Warn().Err(err).Str("topic", state.topic.Name).Stringer("id", state.topic.ID).Msg("failed to remove a deleted topic's data; will retry")
			return // sweep tries again
		}
	}
}

func (d *dropper) nextPending() *dropState {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, state := range d.dropping {
		if !state.dropped && !state.busy {
			state.busy = true
			return state
		}
	}
	return nil
}

// drop removes the logs of a topic and their companions.
func (d *dropper) drop(topic uuid.UUID) error {
	for _, id := range topology.WithCompanions(topic) {
		if err := d.cfg.Data.DropTopic(id); err != nil {
			return fmt.Errorf("drop the data of topic %s: %w", topic, err)
		}
	}
	return nil
}

// sweep retries failed drops, drops the data of late writes and forgets old deletions.
func (d *dropper) sweep() {
	d.mu.Lock()
	idle := len(d.dropping) == 0
	d.mu.Unlock()
	if idle {
		return
	}
	stored := d.storedIDs()
	now := time.Now()
	d.mu.Lock()
	for id, state := range d.dropping {
		hasData := slices.ContainsFunc(topology.WithCompanions(id), func(id uuid.UUID) bool { return stored[id] })
		switch {
		case hasData && state.dropped && !state.busy:
			state.dropped = false
		case !hasData && state.dropped && now.Sub(state.since) > lateWriteWindow:
			delete(d.dropping, id)
		}
	}
	d.mu.Unlock()
	d.dropPending()
}

// storedIDs returns the IDs that have data on this broker.
func (d *dropper) storedIDs() map[uuid.UUID]bool {
	stored := map[uuid.UUID]bool{}
	for _, id := range d.cfg.Data.Topics() {
		stored[id] = true
	}
	return stored
}

// dropDeleted drops the data that a crash left behind after a deletion (T3).
func (d *dropper) dropDeleted(x *index) {
	for id := range d.storedIDs() {
		if e := x.tombstone(id); e != nil {
			d.schedule(e.Topic)
		} else if x.known(id) != Known {
			d.cfg.Logger.Warn().Stringer("id", id).Msg("keeping the data of an unknown topic")
		}
	}
	d.dropPending()
}
