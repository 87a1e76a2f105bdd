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

// continues reports whether the batches can be numbered without a new epoch.
func (o *sequencer) continues(batches []*batch) bool {
	if o.broken || len(o.next)+len(batches) > maxSequences {
		return false
	}
	records, highest := int64(0), int32(0)
	for _, rb := range batches {
		records += int64(rb.records)
		highest = max(highest, o.next[rb.dest.log])
	}
	return int64(highest)+records <= math.MaxInt32
}

// clearSequences makes the batches of log start a new epoch after an earlier batch was abandoned.
// None of them is stored: the first was rejected, and the leader accepts the others only after it.
// That includes the batches of later group commits, which wait in the window for their retry.
func (pl *pipeline) clearSequences(batches []*batch, log topology.LogID) {
	pl.sequencer.broken = true
	unsequence(batches, log)
	for i, f := range pl.window.flights {
		if i > 0 { // the first is being retried
			unsequence(f.batches, log)
		}
	}
}

func unsequence(batches []*batch, log topology.LogID) {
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
