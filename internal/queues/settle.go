package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// Settle implements core.Queues.
func (s *Service) Settle(ctx context.Context, _ core.Caller, r core.SettleRequest) (lost []string, _ error) {
	receipts, err := parseReceipts(r.Queue, r.Receipts, core.MaxReceipts)
	if err = cmp.Or(s.check(r.Queue), err, checkSettlement(&r.Settlement)); err != nil {
		return nil, err
	}
	indexes, err := s.settleReceipts(ctx, &r, receipts)
	if err != nil {
		return nil, err
	}
	for _, i := range indexes {
		lost = append(lost, r.Receipts[i])
	}
	if len(lost) == len(receipts) {
		return lost, fmt.Errorf("%w: the record was delivered again, dead-lettered or reset", core.ErrLeaseLost)
	}
	return lost, nil
}

func checkSettlement(s *core.Settlement) error {
	switch {
	case len(s.Reason) > core.MaxNackReason || !utf8.ValidString(s.Reason):
		return fmt.Errorf("%w reason: %d bytes long; must be valid UTF-8 of at most %d bytes", topology.ErrInvalid, len(s.Reason), core.MaxNackReason)
	case s.Delay == nil:
	case s.Verdict == core.VerdictExtend, s.Verdict == core.VerdictReserve:
		return topology.CheckLease(*s.Delay)
	case *s.Delay < 0 || *s.Delay > time.Duration(topology.MaxRetryDelay):
		return fmt.Errorf("%w delay %s: must be between 0s and %s", topology.ErrInvalid, topology.Duration(*s.Delay), topology.MaxRetryDelay)
	}
	return nil
}

// settleRequest applies a settlement to leases of one leader. With Hold or Redeliver it does that instead.
type settleRequest struct {
	Queue string `json:"queue"`
	core.Settlement
	Hold       string          `json:"hold,omitempty"`
	Redeliver  bool            `json:"redeliver,omitempty"`
	Partitions []partitionRefs `json:"partitions"`
}

type partitionRefs struct {
	topicRef
	Partition topology.Partition `json:"partition"`
	Refs      []ledger.Ref       `json:"refs"`

	topic   *topology.Topic
	indexes []int // of Refs among the request's receipts
}

// receiptTopic returns the topic of a receipt, or nil if its leases are lost. An unknown ID is that of a
// new topic, or of one from before a restore. The queue's definition tells them apart.
func (pr *peers) receiptTopic(ctx context.Context, id uuid.UUID, definition func() (*catalog.Definition, error)) (*topology.Topic, error) {
	ref := topicRef{TopicID: id}
	if _, known := pr.cfg.Topics.ByID(id); !known && !pr.cfg.TopicDeleted(id) {
		d, err := definition()
		if errors.Is(err, topology.ErrUnknownGroup) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(d.Subscriptions, func(sub catalog.Subscription) bool { return sub.ID == id }); i >= 0 {
			ref.Topic = d.Subscriptions[i].Topic
		}
	}
	t, err := pr.topic(ctx, ref)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return nil, nil
	}
	return t, err
}

// groupReceipts groups receipts by partition. Those of topics that no longer exist are lost.
func (pr *peers) groupReceipts(ctx context.Context, queue string, receipts []receipt) (groups []*partitionRefs, lost []int, _ error) {
	definition := sync.OnceValues(func() (*catalog.Definition, error) { return pr.definition(ctx, queue) })
	byLog := map[topology.LogID]*partitionRefs{}
	for i, r := range receipts {
		g := byLog[r.log]
		if g == nil {
			t, err := pr.receiptTopic(ctx, r.log.Topic, definition)
			if err != nil {
				return nil, nil, err
			}
			if t == nil || !t.Layout().Places(r.log.Partition) {
				lost = append(lost, i)
				continue
			}
			g = &partitionRefs{topicRef: topicRef{t.Name, t.ID}, Partition: r.log.Partition, topic: t}
			byLog[r.log], groups = g, append(groups, g)
		}
		g.Refs, g.indexes = append(g.Refs, r.Ref), append(g.indexes, i)
	}
	return groups, lost, nil
}

// settleAll runs r at the leaders of the receipts, and returns the indexes of those that are lost.
// During an election it repeats the part that was not confirmed.
func (pr *peers) settleAll(ctx context.Context, kind call.Kind, r settleRequest, receipts []receipt) (lost []int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, call.Timeout+leaderWait)
	defer cancel()
	var left []*partitionRefs
	grouped, applied := false, false
	err := call.Retry(ctx, kind, leaderWait, func(bool) (failure error) {
		if !grouped {
			if left, lost, failure = pr.groupReceipts(ctx, r.Queue, receipts); failure != nil {
				return failure
			}
		}
		byLeader := map[topology.Ordinal][]*partitionRefs{}
		groups := left
		grouped, left = true, nil
		for _, g := range groups {
			if leader, err := pr.cfg.Cluster.Leader(g.topic.PartitionToken(g.Partition)); err != nil {
				left, failure = append(left, g), err
			} else {
				byLeader[leader] = append(byLeader[leader], g)
			}
		}
		for _, result := range call.EachOf(byLeader, func(leader topology.Ordinal, groups []*partitionRefs) ([]int, error) {
			r := r
			for _, g := range groups {
				r.Partitions = append(r.Partitions, *g)
			}
			return pr.settle.At(ctx, leader, r)
		}) {
			var indexes []int
			for _, g := range byLeader[result.Broker] {
				if indexes = append(indexes, g.indexes...); result.Err != nil {
					left = append(left, g)
				}
			}
			for _, i := range result.Value {
				lost = append(lost, indexes[i])
			}
			failure, applied = worse(failure, result.Err), applied || result.Err == nil
		}
		return failure
	})
	if applied {
		err = partlyApplied(err)
	}
	slices.Sort(lost)
	return lost, err
}

// partlyApplied returns the error of a request whose other receipts were applied. err may be nil.
func partlyApplied(err error) error {
	if err == nil || call.Unknown(err) {
		return err
	}
	return fmt.Errorf("%w: only some of the receipts were applied: %v", topology.ErrOutcomeUnknown, err)
}

// worse returns the first error, but prefers an unknown outcome.
func worse(first, second error) error {
	if first == nil || call.Unknown(second) && !call.Unknown(first) {
		return second
	}
	return first
}

// handleSettle returns the indexes of the lost leases, counted across the partitions.
func (ld *Leader) handleSettle(ctx context.Context, r settleRequest) (lost []int, failure error) {
	var changes []pending
	var letters letterWait
	first, applied := 0, false
	for _, g := range r.Partitions {
		gone := make([]int, len(g.Refs))
		for i := range gone {
			gone[i] = i
		}
		t, err := ld.topic(ctx, g.topicRef)
		var record recordbatch.Record
		if err == nil && r.Redeliver {
			record, err = ld.cfg.Reads.Reader.CopyRecord(ctx, t, g.Partition, g.Refs[0].Offset) // it must still exist
		}
		if err == nil {
			changes = append(changes, ld.submitTo(ctx, t, g.Partition, r.Queue, func(_ *ledger.Machine, q *ledger.Queue) {
				switch applied = true; {
				case q == nil:
				case r.Redeliver:
					gone = nil
					seen := describe(q.Definition, &record, 0, 0)
					err = checkRevival(t, g.Partition, q, seen)
					if err == nil {
						err = q.Redeliver(seen)
					}
				case r.AnyDelivery && t.Name == r.Queue:
					letters.watch(q, func() { gone = q.Settle(q.Latest(g.Refs), r.Settlement) })
				case r.Hold == "":
					letters.watch(q, func() { gone = q.Settle(g.Refs, r.Settlement) })
				case q.Hold(r.Hold, g.Refs):
					gone = nil
					ld.partitions.holds(t.Log(g.Partition))
				}
			}))
		}
		if !errors.Is(err, topology.ErrUnknownTopic) {
			failure = worse(failure, err)
		}
		for _, i := range gone {
			lost = append(lost, first+i)
		}
		first += len(g.Refs)
	}
	if failure = worse(failure, waitAll(ctx, changes)); failure == nil {
		if r.Verdict == core.VerdictExpire { // only SQS uses it
			letters.wait(ctx)
		}
		return lost, nil
	} else if applied && len(r.Partitions) > 1 {
		failure = partlyApplied(failure)
	}
	return nil, failure
}
