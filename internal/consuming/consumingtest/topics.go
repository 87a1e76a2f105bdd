// Package consumingtest provides an in-memory topic catalog, record store and local database for the
// tests of the consuming packages.
package consumingtest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Topics is a topic catalog. Its zero value is empty.
type Topics struct {
	mu     sync.Mutex
	byID   map[uuid.UUID]topology.Topic
	owners map[uuid.UUID]uuid.UUID
}

// Create adds a topic with a new id.
func (f *Topics) Create(name string, partitions int) topology.Topic {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := topology.Topic{Name: name, ID: uuid.New(), Partitions: partitions, State: topology.TopicActive}
	if f.byID == nil {
		f.byID, f.owners = map[uuid.UUID]topology.Topic{}, map[uuid.UUID]uuid.UUID{}
	}
	for _, id := range topology.WithCompanions(t.ID) {
		f.owners[id] = t.ID
	}
	f.byID[t.ID] = t
	return t
}

// Update replaces the topic that has the id of t.
func (f *Topics) Update(t topology.Topic) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.byID[t.ID] = t
}

// Delete removes a topic.
func (f *Topics) Delete(id uuid.UUID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byID, id)
}

func (f *Topics) Lookup(name string) (topology.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range f.byID {
		if t.Name == name {
			return t, true
		}
	}
	return topology.Topic{}, false
}

func (f *Topics) ByID(id uuid.UUID) (topology.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t, ok := f.byID[id]
	if id == topology.TopicsTopic.ID {
		return topology.TopicsTopic, true
	}
	return t, ok
}

func (f *Topics) Owner(id uuid.UUID) (topology.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t, ok := f.byID[f.owners[id]]
	return t, ok
}

func (f *Topics) List() []topology.Topic {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.byID))
}

// Find implements clusterview.Topics.
func (f *Topics) Find(_ context.Context, name string) (topology.Topic, error) {
	if t, ok := f.Lookup(name); ok {
		return t, nil
	}
	return topology.Topic{}, fmt.Errorf("%w: %q", topology.ErrUnknownTopic, name)
}

// Fetch implements clusterview.Topics. An id without a topic counts as deleted.
func (f *Topics) Fetch(context.Context, uuid.UUID, string) error { return nil }

// Current implements keyorder.Topics.
func (f *Topics) Current(ctx context.Context, name string) (topology.Topic, error) {
	return f.Find(ctx, name)
}

// FindPartition implements core.PartitionFinder.
func (f *Topics) FindPartition(_ context.Context, t topology.Topic, p topology.Partition) (topology.Topic, error) {
	if current, ok := f.ByID(t.ID); ok && int(p) >= t.Partitions {
		t = current
	}
	return t, core.CheckPartition(&t, p)
}
