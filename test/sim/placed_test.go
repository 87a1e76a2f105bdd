//go:build integration

package sim

import (
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// TestM1PlacedSeeds races placed, sparse appends with each other and with ordinary ones.
func TestM1PlacedSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	runSeeds(t, 4, Config{Placed: true})
}

// pinHoles records that the offsets of a batch after its records hold none, on every broker.
func (c *checker) pinHoles(b *broker, log topology.LogID, h recordbatch.Header) {
	const hole = "(no record)"
	for o := h.BaseOffset + topology.Offset(h.Records); o < h.Next(); o++ {
		if old, ok := c.shown[log][o]; ok && old != hole {
			c.s.fail("offset %d of %s showed %s, and has no record at b%d", o, c.s.logName(log), old, b.ordinal)
		}
		c.shown[log][o] = hole
	}
}

// place fixes the offset of an attempt at the leader's high watermark, as an importer resumes (M2),
// or after the previous batch of its send. It usually extends the batch over offsets without records.
// The offset is outdated if another batch is in flight.
func (w *writer) place(leader *broker, a *attempt, batch []byte, after topology.Offset) (_ []byte, next topology.Offset) {
	s := w.s
	a.placed, a.at = true, max(after, leader.store.HighWatermark(w.log))
	if r, ok := leader.route(w.tok); ok {
		begin, _ := topology.FindEnd(leader.replica.begins[r.Generation.ID()], w.log)
		a.at = max(a.at, begin.End)
	}
	h, _ := recordbatch.ParseHeader(batch)
	records, err := new(recordbatch.Decoder).Decode(batch)
	if err != nil {
		s.fail("decode a new batch: %v", err)
	}
	holes := []topology.Offset{0, 1, 7, 100}[s.rng.IntN(4)]
	batch, _ = s.builder.Rebuild(nil, h.Covering(0, h.Next()+holes), records)
	return batch, a.at + h.Next() + holes
}
