package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// Coordinator owns the definitions and rate tokens of the queues whose catalog shards this broker leads.
// It stores a revision before it copies that to the ledgers (Q8). It is safe for concurrent use.
type Coordinator struct {
	*peers
	catalogs *statelog.Driver[*catalog.Machine]

	reordering sync.Map // by queue; see isReordering

	moveSlots    *fair.Pool
	runningMoves sync.Map // by core.MoveTask.ID
}

func newCoordinator(pr *peers, memory *fair.Pool) *Coordinator {
	catalogs := statelog.New(pr.cfg.Config, statelog.Spec[*catalog.Machine]{
		Name: feature, Topic: topology.QueuesTopic,
		New: func(topology.Partition) *catalog.Machine { return catalog.New(memory, minLogBytes) },
	})
	return &Coordinator{peers: pr, catalogs: catalogs, moveSlots: pr.cfg.newPool("sqs_move_tasks", maxRunningMoves)}
}

// members returns the Kafka members of a queue, if this broker coordinates it.
func (co *Coordinator) members(queue string) []topology.GroupMember {
	if !co.catalogs.ShardOf(queue).IsLeader() { // a former coordinator keeps members until they expire
		return nil
	}
	return co.cfg.Members(queue)
}

// Coordinates returns nil if this broker is the coordinator of a name and holds its lease.
func (co *Coordinator) Coordinates(ctx context.Context, name string) error {
	return co.catalogs.ShardOf(name).With(ctx, func(*catalog.Machine) {})
}

// Coordinated returns the queues that this broker coordinates.
func (co *Coordinator) Coordinated(ctx context.Context) (list []topology.Queue, _ error) {
	definitions, err := co.coordinated(ctx)
	for _, d := range definitions {
		if !d.Deleted && !d.ConfigOnly {
			list = append(list, d.Queue)
		}
	}
	return list, err
}

// coordinated returns the stored definitions of the shards that this broker leads, and their number.
func (co *Coordinator) coordinated(ctx context.Context) (all []*catalog.Definition, failure error) {
	for _, shard := range co.catalogs.Shards() {
		if !shard.IsLeader() {
			continue
		}
		part, err := storedDefinitions(ctx, shard, catalog.All)
		if err == nil {
			all = append(all, part...)
		} else if !errors.Is(err, topology.ErrNotLeader) {
			failure = err
		}
	}
	return all, failure
}

// definitionsIn returns the selected definitions in some ranges.
func (co *Coordinator) definitionsIn(ctx context.Context, ranges call.Ranges, selects func(*catalog.Definition) bool) (all []*catalog.Definition, _ error) {
	for _, shard := range co.catalogs.Shards() {
		if !ranges.Contains(shard.Token()) {
			continue
		}
		part, err := storedDefinitions(ctx, shard, selects)
		if err != nil {
			return nil, err
		}
		all = append(all, part...)
	}
	return all, nil
}

func storedDefinitions(ctx context.Context, shard *statelog.Shard[*catalog.Machine], selects func(*catalog.Definition) bool) ([]*catalog.Definition, error) {
	return statelog.Request(ctx, shard, time.Time{}, func(m *catalog.Machine, reply journal.Reply[[]*catalog.Definition]) {
		journal.Hold(m.Journal(), reply)(m.List(selects), nil)
	})
}

// stored returns the stored definition of a name, which may be nil or Deleted, and its next revision.
func (co *Coordinator) stored(ctx context.Context, name string) (d *catalog.Definition, revision int64, _ error) {
	_, err := statelog.Request(ctx, co.catalogs.ShardOf(name), time.Time{}, func(m *catalog.Machine, reply journal.Reply[struct{}]) {
		d, revision = m.Get(time.Now(), name)
		journal.Hold(m.Journal(), reply)(struct{}{}, nil)
	})
	if call.Unknown(err) {
		err = fmt.Errorf("%w: %v", topology.ErrUnavailable, err) // nothing was changed
	}
	return d, revision, err
}

func (co *Coordinator) handleFind(ctx context.Context, name string) (*catalog.Definition, error) {
	d, _, err := co.stored(ctx, name)
	if err != nil || d == nil || d.Deleted {
		return nil, err
	}
	return d, nil
}

func (co *Coordinator) handleTokens(ctx context.Context, from topology.Ordinal, r ratelimit.Request) (grant ratelimit.Grant, _ error) {
	var exists bool
	err := co.catalogs.ShardOf(r.Queue).With(ctx, func(m *catalog.Machine) {
		grant, exists = m.TakeTokens(time.Now(), r.Queue, ratelimit.Claimant{Broker: from, Topic: r.Topic}, r.Want, r.Above...)
	})
	if err == nil && !exists {
		err = errOutdated
	}
	return grant, err
}

// handleChange stores a change, and then copies it to the ledgers (Q8).
func (co *Coordinator) handleChange(ctx context.Context, r changeRequest) (result changeResult, _ error) {
	var old *catalog.Definition
	for done := false; !done; {
		current, revision, err := co.stored(ctx, r.Name)
		if err != nil {
			return changeResult{}, err
		}
		if co.isReordering(r.Name) {
			return changeResult{}, errOutdated
		}
		old = current
		result, err = co.plan(ctx, old, revision, &r)
		if err != nil || result.InUse != "" || result.Denied != "" || r.ValidateOnly {
			return result, err
		}
		switch d := result.Definition; {
		case d == old:
			done = true
		case changesOrdering(old, d):
			done, err = co.putReordered(ctx, old, d)
		default:
			done, err = co.put(ctx, old, d)
		}
		if err != nil {
			return changeResult{}, err
		}
	}
	if r.DefinesStarts {
		return result, nil
	}
	// A leader that lacks a new queue or topic pulls it, so only other changes must have reached them all.
	onlyAdds := len(r.Settings)+len(r.RemoveTopics)+len(r.Starts)+len(r.KafkaConfigs) == 0 && r.Topics == nil && !r.Delete
	if d := result.Definition; r.Pull || !r.Resync && (d.Synced || d == old && onlyAdds) {
		return result, nil
	}
	err := call.Retry(ctx, call.Read, leaderWait, func(bool) error { return co.sync(ctx, result.Definition) })
	if err != nil && !onlyAdds && !(result.Created && old == nil) {
		return changeResult{}, fmt.Errorf("%w: the change is stored, but has not reached every partition yet: %v", topology.ErrOutcomeUnknown, err)
	}
	return result, nil
}

// put returns false if old has been replaced meanwhile.
func (co *Coordinator) put(ctx context.Context, old, d *catalog.Definition) (bool, error) {
	return statelog.Request(ctx, co.catalogs.ShardOf(d.Name), time.Time{}, func(m *catalog.Machine, reply journal.Reply[bool]) {
		journal.Hold(m.Journal(), reply)(m.Put(old, d))
	})
}

// sync makes one attempt to copy d to all of its ledgers, and marks it as synced if that succeeds.
func (co *Coordinator) sync(ctx context.Context, d *catalog.Definition) (failure error) {
	for i, sub := range slices.Concat(d.Subscriptions, d.Dropped) {
		failure = cmp.Or(failure, co.syncTopic(ctx, d, &sub, i >= len(d.Subscriptions), nil))
	}
	if failure != nil {
		return failure
	}
	return co.catalogs.ShardOf(d.Name).With(ctx, func(m *catalog.Machine) { m.MarkSynced(d) })
}

// reconcile finishes the changes that did not reach every ledger, and follows topics that have grown or
// were created again. It also resumes move tasks.
func (co *Coordinator) reconcile(ctx context.Context) {
	if !slices.ContainsFunc(co.catalogs.Shards(), func(shard *statelog.Shard[*catalog.Machine]) bool { return shard.Bytes() > 0 }) {
		return
	}
	listing, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	definitions, _ := co.coordinated(listing) // the other shards have their turn next time
	for _, d := range definitions {
		if co.isReordering(d.Name) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, call.Timeout)
		var err error
		if slices.ContainsFunc(d.Subscriptions, func(sub catalog.Subscription) bool { return co.follow(&sub, 0) }) {
			_, err = co.handleChange(attempt, changeRequest{QueueChange: core.QueueChange{Name: d.Name, ConfigOnly: true}})
		} else if !d.Synced {
			err = co.sync(attempt, d)
		} else if d.Tombstone != nil {
			err = co.expireTombstone(attempt, d)
		}
		co.resumeMove(d)
		if cancel(); err != nil {
			co.cfg.Logger.Debug().Err(err).Str("queue", d.Name).Msg("cannot update the partitions of a queue; will retry")
		}
	}
}

// addCoordinated adds the queues that this broker coordinates, and that r selects.
func (co *Coordinator) addCoordinated(ctx context.Context, r inspectRequest, ranges call.Ranges, found *inspection) error {
	definitions, err := co.definitionsIn(ctx, ranges, r.selects)
	for _, d := range definitions {
		listed := listedQueue{d.Queue, co.partitionCount(d), co.cfg.Members(d.Name)}
		listed.SQS = nil
		found.Queues = append(found.Queues, listed)
	}
	return err
}

func (co *Coordinator) handleReaders(ctx context.Context, topics []string, ranges call.Ranges) (readers, error) {
	definitions, err := co.definitionsIn(ctx, ranges, catalog.All)
	if err != nil {
		return readers{}, err
	}
	found := readers{Revisions: map[string]map[string]int64{}}
	for _, topic := range topics {
		found.Revisions[topic] = map[string]int64{}
	}
	for _, d := range definitions {
		for _, topic := range d.Topics {
			if queues := found.Revisions[topic]; queues != nil {
				queues[d.Name] = d.Revision
			}
		}
	}
	return found, nil
}
