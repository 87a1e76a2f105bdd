package producing

import (
	"context"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// Mirrors takes the batches that Kafka clients send to a topic that follows a link's source (M8).
type Mirrors interface {
	// Forward copies a valid, non-transactional batch for a partition that this broker leads, and does not block. Calls for
	// a partition keep their order. wait returns the outcome, without the fields that name the batch.
	Forward(principal string, t *topology.Topic, p topology.Partition, generation topology.Version, batch []byte) (wait func(context.Context) core.PartitionBatch)
}

// forwardedBatch is a batch of a batchesCall that went to Mirrors.
type forwardedBatch struct {
	index int // in the request
	wait  func(context.Context) core.PartitionBatch
}

// forwardMirrored moves the batches for mirror topics from c.queued to c.forwarded.
func (c *batchesCall) forwardMirrored() {
	c.queued = slices.DeleteFunc(c.queued, func(rb *batch) bool {
		t, _ := c.p.cfg.Topics.Lookup(rb.dest.name)
		if t.ID != rb.dest.log.Topic {
			return false
		}
		// Draining batches go there too: Mirrors must see a rejection to keep a producer's order.
		if t.Import.State != topology.ImportFollowing && t.Import.State != topology.ImportDraining {
			rb.scopeLikeSource(&t)
			return false
		}
		wait := c.p.cfg.Mirrors().Forward(c.caller.Principal, &t, rb.dest.log.Partition, rb.sentFor, rb.sealed.Bytes)
		if t.Import.State == topology.ImportDraining && rb.sequenced { // the next batch may find the topic open
			rb.scopeLikeSource(&t)
			c.p.cfg.Coalescer.sequences.Refuse(rb.dest.log, rb.producer(), rb.sentFor, t.CheckOpen())
		}
		c.forwarded = append(c.forwarded, forwardedBatch{rb.index, wait})
		c.bytes -= int64(len(rb.sealed.Bytes))
		rb.sealed.Release()
		return true
	})
}

// scopeLikeSource gives rb the producer ID under which the source of t would have stored it, so that
// deduplication finds a forwarded original among the mirrored batches (M5).
func (rb *batch) scopeLikeSource(t *topology.Topic) {
	h, _ := recordbatch.ParseHeader(rb.sealed.Bytes) // add has validated it
	if t.Import.ProducerScopes == "" || !rb.sequenced || h.Transactional() {
		return
	}
	for principal := range strings.SplitSeq(t.Import.ProducerScopes, "\n") {
		h.ProducerID = dedup.ScopeProducerID(principal, h.ProducerID)
	}
	recordbatch.SetProducer(rb.sealed.Bytes, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
}

// awaitForwarded sets the outcomes of the forwarded batches.
func (c *batchesCall) awaitForwarded(ctx context.Context) {
	for _, f := range c.forwarded {
		b, outcome := &c.req.Batches[f.index], f.wait(ctx)
		outcome.Topic, outcome.Partition, outcome.Bytes = b.Topic, b.Partition, b.Bytes
		*b = outcome
	}
}
