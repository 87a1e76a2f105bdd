package queues

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// ExportLedgers visits each queue on each partition that this broker leads, and fails unless it has
// all of them (A11). The offset is the lowest unsettled one.
func (ld *Leader) ExportLedgers(ctx context.Context, visit func(queue *topology.Queue, topic uuid.UUID, o manifest.Offset)) error {
	for _, t := range ld.cfg.Topics.List() {
		ledgers := topology.LedgersTopic(t.ID)
		for p := range topology.Partition(t.Partitions) {
			if _, err := ld.cfg.Cluster.Lead(t.PartitionToken(p)); err != nil || !ld.hasLedger(&t, ledgers, p) {
				continue
			}
			err := ld.exportLedger(ctx, &t, p, visit)
			if err != nil && !ld.cfg.TopicDeleted(t.ID) {
				return fmt.Errorf("queues of %s/%d: %w", t.Name, p, err)
			}
		}
	}
	return nil
}

// exportLedger encodes the states after it has released the ledger, because they can be large.
func (ld *Leader) exportLedger(ctx context.Context, t *topology.Topic, p topology.Partition, visit func(*topology.Queue, uuid.UUID, manifest.Offset)) error {
	pt, err := ld.open(t, p)
	if err != nil {
		return err
	}
	type export struct {
		queue  *topology.Queue
		state  ledger.State
		lowest topology.Offset
	}
	var exports []export
	err = pt.shard.With(ctx, func(m *ledger.Machine) {
		for _, q := range m.Queues(time.Now()) {
			state, lowest := q.Export()
			exports = append(exports, export{&q.Queue, state, lowest})
		}
	})
	for _, e := range exports {
		encoded, _ := json.Marshal(e.state) // numbers and strings always encode
		visit(e.queue, t.ID, manifest.Offset{Partition: p, Offset: e.lowest, Ledger: encoded})
	}
	return err
}

// ExportDefinitions returns the queues that this broker coordinates, without their offsets.
func (co *Coordinator) ExportDefinitions(ctx context.Context) (groups []manifest.Group, _ error) {
	definitions, err := co.coordinated(ctx)
	for _, d := range definitions {
		if queue := d.Queue; !d.Deleted {
			queue.Topics = co.missingTopics(d) // the offsets name the others
			queue.SQS = withOwnedTopic(queue.SQS, ownedTopicOf(d))
			groups = append(groups, manifest.Group{Name: d.Name, Queue: &queue})
		}
	}
	return groups, err
}

// missingTopics returns the topics that d will read once they are created.
func (co *Coordinator) missingTopics(d *catalog.Definition) (names []string) {
	for _, sub := range d.Subscriptions {
		if sub.IsEarly() || co.cfg.TopicDeleted(sub.ID) {
			names = append(names, sub.Topic)
		}
	}
	return names
}

// Import creates the queue g unless it exists, and gives it its offsets on topics that are being
// restored. A queue that pushes is created paused, and one that is pushing now is left alone.
func (s *Service) Import(ctx context.Context, g manifest.Group) error {
	r := changeRequest{QueueChange: core.QueueChange{Name: g.Name, Mode: core.QueueEnsure, Force: true, ConfigOnly: g.Queue.ConfigOnly}, Restore: g.Queue}
	r.AddTopics = g.Queue.Topics
	r.AllowMissing = len(r.AddTopics) > 0
	r.DefinesStarts = len(g.Offsets) > 0 // each of many requests would otherwise write to every ledger
	restored := map[string]map[topology.Partition]*ledger.State{}
	var pages []manifest.Offset
	for _, o := range g.Offsets {
		if o.LedgerPage == nil || o.LedgerPage.At == 0 {
			r.Starts = append(r.Starts, core.PartitionOffset{Topic: o.Topic, Partition: o.Partition, Offset: o.Offset})
		}
		if restored[o.Topic] == nil {
			restored[o.Topic] = map[topology.Partition]*ledger.State{}
		}
		if o.LedgerPage != nil {
			pages = append(pages, o)
			restored[o.Topic][o.Partition] = nil
			continue
		}
		state, err := ledger.ParseState(o.Ledger)
		if err != nil {
			return err
		}
		restored[o.Topic][o.Partition] = state
	}
	result, err := s.submitChange(ctx, r)
	if result.InUse != "" {
		return manifest.ErrActiveGroup
	} else if err != nil {
		return err
	}
	d := result.Definition
	if !selectsAlike(&d.QueueSettings, &g.Queue.QueueSettings) {
		// The entries would mean something else, so it starts at the lowest one.
		pages = nil
		for _, o := range g.Offsets {
			restored[o.Topic][o.Partition] = nil
		}
	}
	if err := s.defineRestored(ctx, d, restored); err != nil {
		return err
	}
	for _, o := range pages {
		if err := s.importPage(ctx, d, o); err != nil {
			return err
		}
	}
	return nil
}

// defineRestored copies d and the states to their partitions, which are listed by topic.
func (s *Service) defineRestored(ctx context.Context, d *catalog.Definition, restored map[string]map[topology.Partition]*ledger.State) error {
	return call.Retry(ctx, call.Read, leaderWait, func(bool) error {
		for _, sub := range d.Subscriptions {
			if restored[sub.Topic] == nil {
				continue
			} else if err := s.syncTopic(ctx, d, &sub, false, restored[sub.Topic]); err != nil {
				return err
			}
		}
		return nil
	})
}

// isRestoring reports whether the queues of t get their state from a backup or a link.
func isRestoring(t *topology.Topic) bool { return t.CheckQueues() != nil }

// selectsAlike reports whether a queue with the settings a can use the entries of one with b.
func selectsAlike(a, b *topology.QueueSettings) bool {
	return a.Ordering == b.Ordering && a.Delays == b.Delays && slices.Equal(a.Filter, b.Filter)
}
