package producing

import (
	"math"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// sequencer numbers the batches that a pipeline forwards, so that the leader can drop duplicates.
// It has its own producer ID and a record sequence per log. An abandoned batch leaves a gap in the
// sequence, so a new epoch follows.
type sequencer struct {
	id     int64 // from dedup.NewBrokerID
	epoch  int16
	next   map[topology.LogID]int32
	broken bool // the next batch begins a new epoch
}

// maxSequences bounds the logs of an epoch.
const maxSequences = 16 << 10

func newSequencer() sequencer {
	return sequencer{id: dedup.NewBrokerID(), next: map[topology.LogID]int32{}}
}

// assignSequence writes the producer ID, epoch and sequence into rb, whose buffer must not be
// shared.
func (pl *pipeline) assignSequence(rb *batch) {
	o := &pl.sequencer
	seq := o.next[rb.dest.log]
	if o.broken || len(o.next) > maxSequences || seq > math.MaxInt32-int32(rb.records) {
		o.nextEpoch()
		seq = 0
	}
	recordbatch.SetProducer(rb.sealed.Bytes, o.id, o.epoch, seq)
	o.next[rb.dest.log] = seq + int32(rb.records)
	rb.sequenced = true
}

// clearSequences makes the batches of log start a new epoch after an earlier batch was abandoned.
// None of them is stored: the first was rejected, and the leader accepts the others only after it.
func (pl *pipeline) clearSequences(batches []*batch, log topology.LogID) {
	pl.sequencer.broken = true
	for _, rb := range batches {
		if rb.dest.log == log {
			rb.sequenced = false
		}
	}
}

// nextEpoch restarts all sequences.
func (o *sequencer) nextEpoch() {
	if o.epoch == math.MaxInt16 {
		*o = newSequencer()
		return
	}
	o.epoch++
	clear(o.next)
	o.broken = false
}
