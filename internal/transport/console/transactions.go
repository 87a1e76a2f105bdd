package console

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

type transactionRow struct {
	core.Transaction
	AgeSeconds, TimeoutSeconds float64
}

// showTransactions lists the unfinished Kafka transactions, oldest first.
func showTransactions(r *request) (any, error) {
	all, err := r.Broker.Transactions.List(r.ctx, r.Caller, core.TxnFilter{Unfinished: true})
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b core.Transaction) int { return a.Started.Compare(b.Started) })
	rows := make([]transactionRow, len(all))
	for i, t := range all {
		rows[i] = transactionRow{t, time.Since(t.Started).Seconds(), float64(t.TimeoutMS) / 1000}
	}
	return paginate(r, rows), nil
}
