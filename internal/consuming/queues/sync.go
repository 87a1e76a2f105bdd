package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/queues/catalog"
	"github.com/skeinmq/skein/internal/consuming/queues/dispatch"
	"github.com/skeinmq/skein/internal/consuming/queues/ledger"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// defineRequest copies a definition to the ledgers of some partitions of one topic.
type defineRequest struct {
	topicRef
	Definition ledger.Definition                    `json:"definition"`
	Starts     map[topology.Partition]catalog.Start `json:"starts"`
	Restored   map[topology.Partition]*ledger.State `json:"restored,omitempty"`
}

func newDefineRequest(d *catalog.Definition, sub *catalog.Subscription, dropped bool) defineRequest {
	r := defineRequest{
		topicRef: topicRef{sub.Topic, sub.ID}, Definition: ledger.Definition{Queue: d.Queue, Revision: d.Revision, PushOwner: d.PushOwner},
		Starts: map[topology.Partition]catalog.Start{},
	}
	r.Definition.Topics = nil
	r.Definition.SQS = nil
	if dropped {
		r.Definition.Queue, r.Definition.Deleted = topology.Queue{Name: d.Name}, true
	}
	return r
}

// sync makes one attempt to copy d to all of its ledgers, and marks it as synced if that succeeds.
func (s *Service) sync(ctx context.Context, d *catalog.Definition) (failure error) {
	for i, sub := range slices.Concat(d.Subscriptions, d.Dropped) {
		failure = cmp.Or(failure, s.syncTopic(ctx, d, &sub, i >= len(d.Subscriptions), nil))
	}
	if failure != nil {
		return failure
	}
	return s.catalogs.ShardOf(d.Name).With(ctx, func(m *catalog.Machine) { m.MarkSynced(d) })
}

func (s *Service) syncTopic(ctx context.Context, d *catalog.Definition, sub *catalog.Subscription, dropped bool, restored map[topology.Partition]*ledger.State) (failure error) {
	if sub.IsEarly() {
		return nil
	}
	t, err := s.topic(ctx, topicRef{sub.Topic, sub.ID})
	if errors.Is(err, topology.ErrUnknownTopic) {
		return nil // its ledgers went with it
	} else if err != nil {
		return err
	}
	byLeader := map[topology.Ordinal]defineRequest{}
	for p := range topology.Partition(max(t.Partitions, sub.Partitions)) {
		leader, err := s.cfg.Cluster.Leader(t.PartitionToken(p))
		if failure = cmp.Or(failure, err); err != nil {
			continue
		}
		r, ok := byLeader[leader]
		if !ok {
			r = newDefineRequest(d, sub, dropped)
			r.Restored = map[topology.Partition]*ledger.State{}
			byLeader[leader] = r
		}
		if r.Starts[p] = sub.StartOf(p); restored[p] != nil {
			r.Restored[p] = restored[p]
		}
	}
	for _, r := range call.EachOf(byLeader, func(leader topology.Ordinal, r defineRequest) (call.None, error) { return s.define.At(ctx, leader, r) }) {
		failure = cmp.Or(failure, r.Err)
	}
	return failure
}

func (s *Service) handleDefine(ctx context.Context, r defineRequest) (none call.None, _ error) {
	t, err := s.topic(ctx, r.topicRef)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return none, nil
	} else if err != nil {
		return none, err
	}
	var changes []pending
	var rejected error
	for p, start := range r.Starts {
		d := r.Definition
		d.Skip = start.Skip
		d.Reset, d.Start = start.Reset, max(start.Offset, s.cfg.Records.Info(t.Log(p)).Start)
		changes = append(changes, s.submitTo(ctx, t, p, d.Name, func(m *ledger.Machine, _ *ledger.Queue) {
			if m.Define(time.Now(), &d); r.Restored[p] != nil {
				rejected = cmp.Or(rejected, m.Restore(&d, r.Restored[p]))
			}
		}))
	}
	return none, cmp.Or(rejected, waitAll(ctx, changes))
}

// pull gets a queue's definition for the partitions of t that this broker leads. A leader never guesses
// where a queue starts (Q8).
func (s *Service) pull(ctx context.Context, c core.Caller, t *topology.Topic, queue string, create bool) (created core.QueueCreation, _ error) {
	_, err, _ := s.pulls.Do(fmt.Sprint(t.ID, create, queue), func() (any, error) {
		if !create {
			return nil, s.pullExisting(ctx, t, queue)
		}
		change := core.QueueChange{Name: queue, Mode: core.QueueEnsure, AddTopics: []string{t.Name}}
		result, err := s.submitChange(ctx, changeRequest{QueueChange: change, Principal: c.Principal, Pull: true})
		if err != nil {
			return nil, err
		}
		created = result.creation()
		return nil, s.applyPulled(ctx, t, result.Definition)
	})
	return created, err
}

func (s *Service) pullExisting(ctx context.Context, t *topology.Topic, queue string) error {
	d, err := s.definition(ctx, queue)
	if err != nil {
		return err
	}
	return s.applyPulled(ctx, t, d)
}

func (s *Service) applyPulled(ctx context.Context, t *topology.Topic, d *catalog.Definition) error {
	i := slices.Index(d.Topics, t.Name)
	if i < 0 {
		return fmt.Errorf("%w: queue %q does not read topic %q", topology.ErrUnknownGroup, d.Name, t.Name)
	} else if d.Subscriptions[i].ID != t.ID {
		return errOutdated
	}
	return s.defineLed(ctx, t, d, &d.Subscriptions[i], false)
}

// defineLed applies d to the partitions of t that this broker leads.
func (s *Service) defineLed(ctx context.Context, t *topology.Topic, d *catalog.Definition, sub *catalog.Subscription, dropped bool) error {
	r := newDefineRequest(d, sub, dropped)
	for p := range topology.Partition(t.Partitions) {
		if _, err := s.cfg.Cluster.Lead(t.PartitionToken(p)); err == nil {
			r.Starts[p] = sub.StartOf(p)
		}
	}
	_, err := s.handleDefine(ctx, r)
	return err
}

// audit compares newly loaded ledgers with the coordinators. After a power loss under flush=interval, a
// ledger can lack a change that it had confirmed, even its queue's deletion.
func (s *Service) audit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*call.Timeout)
	defer cancel()
	checked := map[dispatch.Key]error{}
	for _, pt := range s.partitions.all() {
		t, exists := s.cfg.Topics.ByID(pt.log.Topic)
		if !exists || !pt.unaudited.Swap(false) {
			continue
		}
		definitions, failure := pt.definitions(ctx)
		for _, d := range definitions {
			key := dispatchKey(d.Name, &t)
			err, done := checked[key]
			if !done {
				if err = s.pullExisting(ctx, &t, d.Name); errors.Is(err, topology.ErrUnknownGroup) {
					deleted := &catalog.Definition{Queue: d.Queue, Revision: d.Revision + 1} // at most that of the deletion
					err = s.defineLed(ctx, &t, deleted, &catalog.Subscription{Topic: t.Name, ID: t.ID}, true)
				}
			}
			checked[key], failure = err, cmp.Or(failure, err)
		}
		if failure != nil {
			pt.unaudited.Store(true)
		}
	}
}

// reconcile finishes the changes that did not reach every ledger, and follows topics that have grown or
// were created again.
func (s *Service) reconcile(ctx context.Context) {
	if !slices.ContainsFunc(s.catalogs.Shards(), func(shard *statelog.Shard[*catalog.Machine]) bool { return shard.Bytes() > 0 }) {
		return
	}
	listing, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	definitions, _, _ := s.coordinated(listing) // the other shards have their turn next time
	for _, d := range definitions {
		attempt, cancel := context.WithTimeout(ctx, call.Timeout)
		var err error
		if slices.ContainsFunc(d.Subscriptions, func(sub catalog.Subscription) bool { return s.follow(&sub, 0) }) {
			_, err = s.handleChange(attempt, changeRequest{QueueChange: core.QueueChange{Name: d.Name, ConfigOnly: true}})
		} else if !d.Synced {
			err = s.sync(attempt, d)
		}
		if cancel(); err != nil {
			s.cfg.Logger.Debug().Err(err).Str("queue", d.Name).Msg("cannot update the partitions of a queue; will retry")
		}
	}
}
