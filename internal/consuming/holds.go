package consuming

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Holder is a consumer group's part in an HTTP transaction. Place turns the open deliveries of a poll
// into durable holds. While a group has a hold on a partition, no leader delivers, commits or nacks
// its records there (H1). Resolve then commits or releases them (H3).
type Holder struct {
	*env
	commits *committer
	members *membership
}

var (
	errPartitionHeld = fmt.Errorf("%w: an earlier transaction of the group on this partition is not complete", topology.ErrUnavailable)

	// In implicit mode, the poll after a failed transaction would acknowledge its input.
	errImplicitHold = core.Invalid("transaction: the poll acknowledges implicitly; poll on the client port, 9250 by default")
)

// hold returns the group's hold on p, or nil. The caller holds group.mu, and sub is bound.
func (sub *subscription) hold(p topology.Partition) *offsets.Hold {
	return sub.offsets.Lookup(p).Hold(sub.group.name)
}

// Deliverer returns the broker that delivered a poll.
func (h *Holder) Deliverer(pollID string) (topology.Ordinal, error) {
	responseID, _, _ := core.ParsePartialPollID(pollID)
	broker, ok := brokerOf(responseID)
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
	ses, err := h.members.find(consumerKey{consumerID, principal}, nil)
	if err != nil || ses.owner != principal {
		return nil, lostPoll(core.ErrNotRegistered)
	}
	leave, ok := h.members.enter(ctx, ses)
	if !ok {
		return nil, lostPoll(core.ErrNotRegistered)
	}
	defer leave()
	holds, logs, err := h.placeInMemory(ses, pollID, transaction)
	if err != nil {
		return nil, err
	}
	if err := h.store.Flush(ctx, logs); err != nil {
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

// takeResponses closes the responses up to pollID, and returns their deliveries. The caller holds
// group.mu.
func (h *Holder) takeResponses(ses *session, pollID string) ([]*partitionDeliveries, error) {
	open := ses.responses()
	n := slices.Index(open, ses.response(pollID)) + 1
	if n == 0 {
		return nil, core.ErrUnknownPoll
	}
	for _, a := range open[:n] {
		for i := range a.deliveries {
			err := h.commits.checkHeld(&a.deliveries[i], ses)
			if err != nil {
				return nil, err
			}
		}
	}
	ses.closeOldest(n)
	return slices.Collect(maps.Values(byPartition(open[:n]))), nil
}

// takePart returns the uncommitted records of one partition below end, or only the last of them if
// that is a retry. The response stays open. A second transaction for these records still fails: at
// first on the hold, and then because they are committed or rewound. The caller holds group.mu.
func (h *Holder) takePart(ses *session, pollID string, end core.PartitionOffset) ([]*partitionDeliveries, error) {
	open := ses.responses()
	n := slices.Index(open, ses.responseContaining(pollID)) + 1
	d := findDelivery(open[:n], end.Topic, end.Partition, end.Offset-1)
	if d == nil {
		return nil, core.ErrRevoked
	}
	err := h.commits.checkHeld(d, ses)
	if err != nil {
		return nil, err
	}
	if _, nacked := d.nacked[end.Offset-1]; nacked {
		return nil, core.ErrRevoked
	}
	if d.retry != nil {
		return []*partitionDeliveries{{retried: []*delivery{d}}}, nil
	}
	run := *d
	run.to = end.Offset
	return []*partitionDeliveries{{run: &run}}, nil
}

// placeInMemory places the holds for pollID, and returns them with the log of each.
func (h *Holder) placeInMemory(ses *session, pollID, transaction string) (holds []core.Hold, logs []*offsets.Log, err error) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	var taken []*partitionDeliveries
	responseID, end, isPartial := core.ParsePartialPollID(pollID)
	if a := ses.responseContaining(responseID); a != nil && a.implicit {
		return nil, nil, errImplicitHold
	}
	if isPartial {
		taken, err = h.takePart(ses, responseID, end)
	} else {
		taken, err = h.takeResponses(ses, pollID)
	}
	if errors.Is(err, core.ErrRevoked) || errors.Is(err, core.ErrUnknownPoll) {
		return nil, nil, lostPoll(err)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, at := range taken {
		hold := &offsets.Hold{Transaction: transaction, PollID: pollID}
		if at.run != nil {
			hold.Offset, hold.Version = at.run.to, at.run.version
		}
		for _, d := range at.retried {
			if d.isRetryInFlight() {
				hold.Retries = append(hold.Retries, d.to-1)
			}
		}
		d := at.all()[0]
		l := d.sub.offsets.Partition(d.partition)
		h.store.SetHold(l, g.name, hold)
		holds = append(holds, core.Hold{RoutedPartition: core.Routed(&d.sub.topic, d.partition), Group: g.name, Transaction: transaction, PollID: pollID})
		logs = append(logs, l)
	}
	return holds, logs, nil
}

// Resolve commits or releases the records of a hold on a partition of t that this broker leads. It
// returns once the hold is durably gone, which it may have been before.
func (h *Holder) Resolve(ctx context.Context, t *topology.Topic, hold core.Hold, commit bool) error {
	tp := h.store.Topic(*t)
	loaded, err := h.store.Load(tp, hold.Partition)
	if err != nil {
		return err
	}
	l := tp.Partition(hold.Partition)
	if current, err := h.cluster.Lease.Serve(hold.Token); err != nil { // a former leader may never have seen the hold
		return err
	} else if current != loaded {
		return offsets.ErrStale
	}
	h.resolveInMemory(l, hold, commit)
	return h.store.Write(ctx, l, false)
}

func (h *Holder) resolveInMemory(l *offsets.Log, id core.Hold, commit bool) {
	g, unlock := h.members.lockGroup(id.Group)
	defer unlock()
	sub := g.subs[id.Topic]
	hold := h.store.ResolveHold(l, id.Group, id.Transaction, id.PollID, commit, h.cfg.Now().UnixMilli())
	if hold != nil && commit {
		l.CountSuccess(id.Group)
	}
	p := id.Partition
	if hold == nil || sub == nil || !sub.bound || sub.topic.ID != id.TopicID || int(p) >= sub.topic.Partitions {
		return
	}
	switch c := sub.cursors[p]; {
	case c == nil:
	case commit:
		for _, offset := range hold.Retries {
			delete(c.retries, offset)
		}
		c.next = max(c.next, hold.Offset)
		sub.commitTo(p, c, max(c.committed, hold.Offset))
	default:
		sub.rewind(p, c)
	}
	if commit {
		h.metrics.committed(offsets.ByCommit, 1, 0)
	}
	sub.feed.set(p)
	sub.wakeOwner(p, nil)
}

// List returns the holds on the loaded partitions that this broker leads. A poll loads its partitions.
func (h *Holder) List() (list []core.Hold) {
	for at, hold := range h.store.Holds() {
		if t, ok := h.cfg.Topics.ByID(at.Log.Source.Topic); ok && h.store.IsLed(at.Log) {
			list = append(list, core.Hold{
				RoutedPartition: core.Routed(&t, at.Log.Source.Partition), Group: at.Group, Transaction: hold.Transaction, PollID: hold.PollID,
			})
		}
	}
	return list
}
