package console

import (
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/sync/errgroup"
)

// showTransactions lists the unfinished Kafka transactions, oldest first.
func showTransactions(r *request) (any, error) {
	all, err := r.Broker.Transactions.List(r.ctx, r.Caller, core.TxnFilter{Unfinished: true})
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b core.Transaction) int { return a.Started.Compare(b.Started) })
	l := paginate(r, all)
	var g errgroup.Group
	g.SetLimit(4) // a description may wait for a peer
	for i, row := range l.Rows {
		g.Go(func() error {
			if t, err := r.Broker.Transactions.Describe(r.ctx, r.Caller, row.ID); err == nil { // it may just have expired
				l.Rows[i].Partitions, l.Rows[i].Groups = t.Partitions, t.Groups
			}
			return r.ctx.Err()
		})
	}
	return l, g.Wait()
}

// CanAbort reports whether to offer to abort the transaction of an id.
func (r *request) CanAbort(id string) bool {
	return r.permits(core.OpWrite, core.ResourceTransactionalID, id)
}

func abortTransaction(r *request) (string, error) {
	id := r.Get("id")
	if err := r.authorize(core.OpWrite, core.ResourceTransactionalID, id); err != nil {
		return "", err
	}
	t, err := r.Broker.Transactions.Describe(r.ctx, r.Caller, id)
	if err == nil && t.State == core.TxnOngoing {
		effect := fmt.Sprintf("The transaction that %s began at %s UTC will be aborted, and its producer fenced.", id, formatTime(t.Started.UnixMilli()))
		if err := r.confirm("Abort transaction", effect, t.Started.UnixMilli()); err != nil {
			return "", err
		}
		_, err = r.Broker.Transactions.Abort(r.ctx, r.Caller, id)
		if !errors.Is(err, core.ErrNoOpenTransaction) {
			return r.finish(err, "", "Transaction aborted.")
		}
		t, err = r.Broker.Transactions.Describe(r.ctx, r.Caller, id)
	}
	if err != nil && !errors.Is(err, core.ErrUnknownTransaction) {
		return "", err
	}
	isAborted := t.State == core.TxnPrepareAbort || t.State == core.TxnCompleteAbort
	if isAborted && r.hasConfirmed([]any{t.Started.UnixMilli()}) {
		return r.finishUnchanged("", "The transaction was already aborted.")
	}
	return "", fmt.Errorf("%w: %w", topology.ErrConflict, core.ErrNoOpenTransaction)
}
