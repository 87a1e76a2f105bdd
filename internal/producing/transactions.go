package producing

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/transactions/txnlog"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// Transactions is the transaction state of the logs that this broker leads. See txnlog.Service.
type Transactions interface {
	Join(ctx context.Context, principal string, p core.TxnProducer, add bool, writes []*txnlog.Write)
	OpenTransactions(ctx context.Context, log topology.LogID) ([]txnstate.Open, error)
}

// addTransactional notes that rb, which has the header h, belongs to the request's transaction. Its
// producer ID needs no scope, because the coordinator ties it to an authorized transactional id.
func (c *batchesCall) addTransactional(rb *batch, h *recordbatch.Header) error {
	p := core.TxnProducer{TransactionalID: c.req.TransactionalID, ProducerID: h.ProducerID, Epoch: h.ProducerEpoch}
	switch {
	case p.TransactionalID == "":
		return fmt.Errorf("%w: a transactional batch requires one", core.ErrTxnForbidden)
	case !rb.sequenced || len(c.transactional) > 0 && p != c.producer:
		return core.ErrTxnProducerID
	}
	c.producer, c.transactional = p, append(c.transactional, rb)
	return nil
}

// joinTransaction adds the request's logs to its transaction (X2). A batch that fails is still
// queued, so that the producer's next batches are rejected in the same way and not for a gap.
func (c *batchesCall) joinTransaction(ctx context.Context) {
	if len(c.transactional) == 0 {
		return
	}
	writes := make([]*txnlog.Write, len(c.transactional))
	for i, rb := range c.transactional {
		writes[i] = &txnlog.Write{Log: rb.dest.log, Generation: rb.sentFor}
		rb.txn = writes[i]
	}
	c.p.cfg.Transactions.Join(ctx, c.caller.Principal, c.producer, c.req.AddToTransaction, writes)
}

// admitTransactional reports whether rb may be appended next, and otherwise rejects it.
func (pl *pipeline) admitTransactional(rb *batch, gen topology.GenerationID) bool {
	err := rb.txn.Err
	if err == nil {
		err = rb.txn.Admit()
	}
	if err == nil {
		return true
	}
	if rb.sequenced {
		pl.c.sequences.Refuse(rb.dest.log, rb.producer(), gen.Version, err)
	}
	pl.reject(rb, err)
	return false
}

// repeatsEndedTransaction reports whether rb has the sequence of a batch in an earlier transaction (X2).
func (pl *pipeline) repeatsEndedTransaction(rb *batch, stored *dedup.StoredBatch) bool {
	if rb.txn == nil || !rb.txn.HasEnded(rb.producer().ProducerID, stored.Base) {
		return false
	}
	// A new leader does not know which transactions of deleted records are open (X6).
	return stored.Base >= pl.c.producer.Load().logStart(rb.dest.log)
}

// isMarker reports whether rb ends a transaction.
func (rb *batch) isMarker() bool { return rb.txn != nil && !rb.sequenced }

// AppendMarkers implements txnlog.MarkerAppender. Markers are exempt from min.insync.replicas and the
// memory pools, and may use the disk reserve, because readers and producers wait for them.
func (c *Coalescer) AppendMarkers(ctx context.Context, m core.TxnMarker, writes []*txnlog.Write) {
	marker := recordbatch.AppendMarker(nil, m.ProducerID, m.Epoch, m.Commit, c.now())
	results := &inbound{here: make(chan struct{}), results: make([]batchResult, len(writes)), left: len(writes)}
	batches := make([]*batch, len(writes))
	for i, w := range writes {
		batches[i] = &batch{
			dest: &destination{log: w.Log, start: w.Token}, sealed: copyOf(marker), records: 1,
			txn: new(*w), pipelined: true, quorumOnly: true, from: results, index: i, sentFor: w.Generation,
		}
	}
	slices.SortFunc(batches, func(a, b *batch) int { return cmp.Compare(a.dest.start, b.dest.start) })
	c.putSealed(batches)
	select {
	case <-results.here:
		for _, rb := range batches {
			writes[rb.index].Offset, writes[rb.index].Err = rb.base, rb.err
		}
	case <-ctx.Done():
		for _, w := range writes {
			w.Err = fmt.Errorf("write a marker to %s: %w", w.Log, errCanceled(ctx.Err()))
		}
	}
}

// withTransactions adds the open transactions of a log to its producers.
func (p *Producer) withTransactions(ctx context.Context, log topology.LogID, producers []core.ActiveProducer) ([]core.ActiveProducer, error) {
	if p.cfg.Transactions == nil {
		return producers, nil
	}
	open, err := p.cfg.Transactions.OpenTransactions(ctx, log)
	if len(open) == 0 {
		return producers, err
	}
	position := make(map[int64]int, len(producers))
	for i, pr := range producers {
		position[pr.ID] = i
	}
	for _, t := range open {
		if i, ok := position[t.ProducerID]; ok {
			producers[i].TxnStart = t.First
		} else { // its sequences were evicted
			producers = append(producers, core.ActiveProducer{ID: t.ProducerID, Epoch: t.Epoch, LastSequence: -1, AppendTime: t.Time, TxnStart: t.First})
		}
	}
	return producers, nil
}
