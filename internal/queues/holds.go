package queues

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// A Holder is a queue's part in an HTTP transaction (Q9). It turns leases into holds, which neither
// expire nor take a verdict until the transaction commits or releases them (H1, H3).
type Holder struct{ leader *Leader }

// Holder returns the Holder of s.
func (s *Service) Holder() Holder { return Holder{s.Leader} }

func holdID(transaction, digest string) string { return transaction + " " + digest }

// Check rejects receipts that no transaction can acknowledge.
func (h Holder) Check(queue string, receipts []string) error {
	_, err := parseReceipts(queue, receipts, core.MaxHeldReceipts)
	return cmp.Or(h.leader.check(queue), err)
}

// Place holds the records of the receipts, and returns once the holds are on a quorum. It succeeds at
// most once for a lease. After an error, the transaction's coordinator releases the holds that remain.
func (h Holder) Place(ctx context.Context, queue string, texts []string, transaction, digest string) (holds []core.Hold, _ error) {
	receipts, err := parseReceipts(queue, texts, core.MaxHeldReceipts)
	if err != nil {
		return nil, err
	}
	lost, err := h.leader.settleAll(ctx, call.AtMostOnce, settleRequest{Queue: queue, Hold: holdID(transaction, digest)}, receipts)
	if err != nil {
		return nil, err
	}
	groups, deleted, err := h.leader.groupReceipts(ctx, queue, receipts)
	if len(lost)+len(deleted) > 0 {
		return nil, fmt.Errorf("%w: a record was settled, delivered again or taken by another transaction", core.ErrLeaseLost)
	}
	for _, g := range groups {
		holds = append(holds, core.Hold{RoutedPartition: core.Routed(g.topic, g.Partition), Group: queue, Transaction: transaction, PollID: digest, Queue: true})
	}
	return holds, err
}

// Resolve acknowledges or releases the records of a hold on a partition of t that this broker leads.
// It returns once the hold is durably gone, which it may have been before.
func (h Holder) Resolve(ctx context.Context, t *topology.Topic, hold core.Hold, commit bool) error {
	return h.leader.submitTo(ctx, t, hold.Partition, hold.Group, func(_ *ledger.Machine, q *ledger.Queue) {
		if q != nil {
			q.Resolve(holdID(hold.Transaction, hold.PollID), commit)
		}
	}).wait(ctx)
}

// List returns the holds on the partitions that this broker serves.
func (h Holder) List() (list []core.Hold) {
	ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
	defer cancel()
	for _, pt := range h.leader.partitions.all() {
		if !pt.mayHold.Load() {
			continue
		}
		t, exists := h.leader.cfg.Topics.ByID(pt.log.Topic)
		_ = pt.shard.With(ctx, func(m *ledger.Machine) { // the next call tries again
			before := len(list)
			for _, q := range m.Queues(time.Now()) {
				for _, id := range q.Holds() {
					if transaction, digest, _ := strings.Cut(id, " "); exists {
						list = append(list, core.Hold{RoutedPartition: core.Routed(&t, pt.log.Partition), Group: q.Name, Transaction: transaction, PollID: digest, Queue: true})
					}
				}
			}
			pt.mayHold.Store(len(list) > before)
		})
	}
	return list
}

// holds makes List look at a partition. The caller has its ledger's lock.
func (ps *partitionSet) holds(log topology.LogID) {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	if pt := ps.open[log]; pt != nil {
		pt.mayHold.Store(true)
	}
}
