package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/dispatch"
	"github.com/skeinmq/skein/internal/queues/ledger"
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
	if d.SQS != nil {
		r.Definition.SQS = &topology.SQSDefinition{Created: d.SQS.Created} // retention needs no more
	}
	if dropped {
		r.Definition.Queue, r.Definition.Deleted = topology.Queue{Name: d.Name}, true
	}
	return r
}

// syncTopic copies d to the ledgers of a topic. If restored is not nil, it does so only for those
// partitions, which also get their state unless it is nil.
func (pr *peers) syncTopic(ctx context.Context, d *catalog.Definition, sub *catalog.Subscription, dropped bool, restored map[topology.Partition]*ledger.State) (failure error) {
	if sub.IsEarly() {
		return nil
	}
	t, err := pr.topic(ctx, topicRef{sub.Topic, sub.ID})
	if errors.Is(err, topology.ErrUnknownTopic) {
		return nil // its ledgers went with it
	} else if err != nil {
		return err
	}
	byLeader := map[topology.Ordinal]defineRequest{}
	for p := range topology.Partition(max(t.Partitions, sub.Partitions)) {
		_, isRestored := restored[p]
		if restored != nil && !isRestored {
			continue
		}
		leader, err := pr.cfg.Cluster.Leader(t.PartitionToken(p))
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
	for _, r := range call.EachOf(byLeader, func(leader topology.Ordinal, r defineRequest) (call.None, error) { return pr.define.At(ctx, leader, r) }) {
		failure = cmp.Or(failure, r.Err)
	}
	return failure
}

func (ld *Leader) handleDefine(ctx context.Context, r defineRequest) (none call.None, _ error) {
	t, err := ld.topic(ctx, r.topicRef)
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
		d.Reset, d.Start = start.Reset, max(start.Offset, ld.cfg.Records.Info(t.Log(p)).Start)
		changes = append(changes, ld.submitTo(ctx, t, p, d.Name, func(m *ledger.Machine, _ *ledger.Queue) {
			if m.Define(time.Now(), &d); r.Restored[p] != nil {
				rejected = cmp.Or(rejected, m.Restore(&d, r.Restored[p]))
			}
		}))
	}
	return none, cmp.Or(rejected, waitAll(ctx, changes))
}

// pull gets a queue's definition for the partitions of t that this broker leads. A leader never guesses
// where a queue starts (Q8).
func (ld *Leader) pull(ctx context.Context, c core.Caller, t *topology.Topic, queue string, create, readOnly bool) (created core.QueueCreation, _ error) {
	_, err, _ := ld.pulls.Do(fmt.Sprint(t.ID, create, readOnly, queue), func() (any, error) {
		if !create {
			return nil, ld.pullExisting(ctx, t, queue)
		}
		change := core.QueueChange{Name: queue, Mode: core.QueueEnsure, AddTopics: []string{t.Name}}
		r := changeRequest{QueueChange: change, Principal: c.Principal, Pull: true}
		if readOnly {
			r.ReadOnly = change.AddTopics
		}
		result, err := ld.submitFor(ctx, c, r)
		if err != nil {
			return nil, err
		}
		created = result.creation()
		return nil, ld.applyPulled(ctx, t, result.Definition)
	})
	return created, err
}

func (ld *Leader) pullExisting(ctx context.Context, t *topology.Topic, queue string) error {
	d, err := ld.definition(ctx, queue)
	if err != nil {
		return err
	}
	return ld.applyPulled(ctx, t, d)
}

func (ld *Leader) applyPulled(ctx context.Context, t *topology.Topic, d *catalog.Definition) error {
	i := slices.Index(d.Topics, t.Name)
	if i < 0 {
		return fmt.Errorf("%w: queue %q does not read topic %q", topology.ErrUnknownGroup, d.Name, t.Name)
	} else if d.Subscriptions[i].ID != t.ID {
		return errOutdated
	}
	return ld.defineLed(ctx, t, d, &d.Subscriptions[i], false)
}

// defineLed applies d to the partitions of t that this broker leads.
func (ld *Leader) defineLed(ctx context.Context, t *topology.Topic, d *catalog.Definition, sub *catalog.Subscription, dropped bool) error {
	r := newDefineRequest(d, sub, dropped)
	for p := range topology.Partition(t.Partitions) {
		if _, err := ld.cfg.Cluster.Lead(t.PartitionToken(p)); err == nil {
			r.Starts[p] = sub.StartOf(p)
		}
	}
	_, err := ld.handleDefine(ctx, r)
	return err
}

// audit compares newly loaded ledgers with the coordinators. After a power loss under flush=interval, a
// ledger can lack a change that it had confirmed, even its queue's deletion.
func (ld *Leader) audit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*call.Timeout)
	defer cancel()
	checked := map[dispatch.Key]error{}
	for _, pt := range ld.partitions.all() {
		t, exists := ld.cfg.Topics.ByID(pt.log.Topic)
		if !exists || !pt.unaudited.Swap(false) {
			continue
		}
		definitions, failure := pt.definitions(ctx)
		for _, d := range definitions {
			key := dispatchKey(d.Name, &t)
			err, done := checked[key]
			if !done {
				if err = ld.pullExisting(ctx, &t, d.Name); errors.Is(err, topology.ErrUnknownGroup) {
					deleted := &catalog.Definition{Queue: d.Queue, Revision: d.Revision + 1} // at most that of the deletion
					err = ld.defineLed(ctx, &t, deleted, &catalog.Subscription{Topic: t.Name, ID: t.ID}, true)
				}
			}
			checked[key], failure = err, cmp.Or(failure, err)
		}
		if failure != nil {
			pt.unaudited.Store(true)
		}
	}
}
