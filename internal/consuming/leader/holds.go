package leader

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Holder is a consumer group's part in an HTTP transaction. Place turns the open deliveries of a poll
// into durable holds. While a group has a hold on a partition, no leader delivers, commits or nacks
// its records there (H1). Resolve then commits or releases them (H3).
type Holder struct {
	*env
}

// ErrImplicitHold rejects a transaction in implicit mode, where the poll after a failed one would
// acknowledge its input.
var ErrImplicitHold = core.Invalid("transaction: the poll acknowledges implicitly; poll on the client port, 9250 by default")

// Deliverer returns the broker that delivered a poll.
func (h *Holder) Deliverer(pollID string) (topology.Ordinal, error) {
	responseID, _, _ := core.ParsePartialPollID(pollID)
	broker, ok := members.BrokerOf(responseID)
	if !ok || isEventID(responseID) {
		return 0, core.Invalid("ack %.60q: must be the Skein-Poll-Id of a poll", pollID)
	}
	return broker, nil
}

// Place holds the records that an ack of pollID would commit, and returns once the holds are on a
// quorum. It succeeds at most once for a response, or for the part that a core.PartialPollID names.
//
// topology.ErrConflict means that the consumer does not have all of the records any more.
func (h *Holder) Place(ctx context.Context, principal, consumerID, pollID, transaction string) ([]core.Hold, error) {
	ses, err := h.cfg.Members.Table.Find(members.Key{ID: consumerID, Owner: principal}, nil)
	if err != nil || ses.Owner != principal {
		return nil, lostPoll(core.ErrNotRegistered)
	}
	leave, ok := h.cfg.Members.Table.Enter(ctx, ses)
	if !ok {
		return nil, lostPoll(core.ErrNotRegistered)
	}
	defer leave()
	holds, logs, err := h.placeInMemory(ses, pollID, transaction)
	if err != nil {
		return nil, err
	}
	if err := h.cfg.Store.Flush(ctx, logs); err != nil {
		for i, l := range logs {
			h.resolveInMemory(l, holds[i], false)
		}
		return nil, fmt.Errorf("%w: cannot hold the polled records; they will be redelivered: %v", topology.ErrUnavailable, err)
	}
	return holds, nil
}

func lostPoll(cause error) error {
	if errors.Is(cause, core.ErrRevoked) {
		cause = errors.New("its records were released or reassigned")
	}
	return fmt.Errorf("%w: the consumer no longer holds this poll: %v", topology.ErrConflict, cause)
}

// placeInMemory places the holds for pollID, and returns them with the log of each.
func (h *Holder) placeInMemory(ses *members.Session, pollID, transaction string) (holds []core.Hold, logs []*offsets.Log, err error) {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	responseID, end, isPartial := core.ParsePartialPollID(pollID)
	if r := ses.Deliveries.FindContaining(responseID); r != nil && r.Implicit {
		return nil, nil, ErrImplicitHold
	}
	var taken map[core.PartitionName]offsets.Hold
	if isPartial {
		taken, err = ses.Deliveries.HoldPart(responseID, end)
	} else {
		taken, err = ses.Deliveries.Hold(pollID)
	}
	if errors.Is(err, core.ErrRevoked) || errors.Is(err, core.ErrUnknownPoll) {
		return nil, nil, lostPoll(err)
	}
	if err != nil {
		return nil, nil, err
	}
	for at, hold := range taken {
		hold.Transaction = transaction
		hold.PollID = pollID
		sub := g.Subs[at.Topic]
		l := sub.Offsets.Partition(at.Partition)
		h.cfg.Store.SetHold(l, g.Name, &hold)
		holds = append(holds, core.Hold{RoutedPartition: core.Routed(&sub.Topic, at.Partition), Group: g.Name, Transaction: transaction, PollID: pollID})
		logs = append(logs, l)
	}
	return holds, logs, nil
}

// Resolve commits or releases the records of a hold on a partition of t that this broker leads. It
// returns once the hold is durably gone, which it may have been before.
func (h *Holder) Resolve(ctx context.Context, t *topology.Topic, hold core.Hold, commit bool) error {
	tp := h.cfg.Store.Topic(*t)
	loaded, err := h.cfg.Store.Load(tp, hold.Partition)
	if err != nil {
		return err
	}
	l := tp.Partition(hold.Partition)
	if current, err := h.cfg.Cluster.Lease.Serve(hold.Token); err != nil { // a former leader may never have seen the hold
		return err
	} else if current != loaded {
		return offsets.ErrStale
	}
	h.resolveInMemory(l, hold, commit)
	return h.cfg.Store.Write(ctx, l, false)
}

func (h *Holder) resolveInMemory(l *offsets.Log, id core.Hold, commit bool) {
	g, unlock := h.cfg.Members.Table.LockGroup(id.Group)
	defer unlock()
	sub := g.Subs[id.Topic]
	hold := h.cfg.Store.ResolveHold(l, id.Group, id.Transaction, id.PollID, commit, h.cfg.Now().UnixMilli())
	if hold != nil && commit {
		l.CountSuccess(id.Group)
	}
	if hold == nil || !sub.Has(id.TopicID, id.Partition) {
		return
	}
	sub.Cursors.Resolve(id.Partition, hold, commit)
	if commit {
		h.metrics.committed(offsets.ByCommit, 1, 0)
	}
}

// List returns the holds on the loaded partitions that this broker leads. A poll loads its partitions.
func (h *Holder) List() (list []core.Hold) {
	for at, hold := range h.cfg.Store.Holds() {
		if t, ok := h.cfg.Topics.ByID(at.Log.Source.Topic); ok && h.cfg.Store.IsLed(at.Log) {
			list = append(list, core.Hold{
				RoutedPartition: core.Routed(&t, at.Log.Source.Partition), Group: at.Group, Transaction: hold.Transaction, PollID: hold.PollID,
			})
		}
	}
	return list
}
