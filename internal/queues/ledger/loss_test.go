package ledger

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// When all copies of some ledger records are lost, a job may be repeated, but none is skipped.
func TestQ1NoLossSkipsAJob(t *testing.T) {
	integration.Simulation(t)
	checkLosses(t, `{"ordering":"key","maxDeliveries":0}`)
}

// After such a loss, the last run of each key is still that of its last job (Q17).
func TestQ17NoLossSkipsTheLatestJob(t *testing.T) {
	integration.Simulation(t)
	checkLosses(t, `{"ordering":"latest","maxDeliveries":0}`)
}

func checkLosses(t *testing.T, settings string) {
	for _, seed := range seeds.Range(0, 1200) {
		w, r := newWorld(t, settings), rand.New(rand.NewPCG(seed, 0))
		w.batches = seed%4 >= 2
		var delay time.Duration
		if seed%2 == 1 { // the records are parked
			delay = 10 * time.Millisecond
			w.pool.Charge("other", w.pool.Limit()/2)
		}
		var open []delivery
		var acked []bool // by offset
		canceled := map[topology.Offset]bool{}
		mayBeCanceled := map[topology.Offset]bool{} // also after an ack that was lost
		lastRun := map[uint64]topology.Offset{}
		receive := func(want, size int) []delivery {
			list := w.lease(w.prepare(want, size), false)
			for _, d := range list {
				lastRun[w.records[d.Offset].Key] = d.Offset
			}
			return list
		}
		ack := func(d delivery) {
			w.settle(d, core.VerdictAck)
			acked[d.Offset] = true
		}
		failover := func() {
			w.failover()
			if w.q() == nil { // the log began within the first definition's step, and the coordinator replaces it
				w.define(1, 1, settings)
			}
		}
		for step := range int64(120) {
			switch n := r.IntN(100); {
			case n < 30:
				w.produce(r.Uint64N(2+seed%3), delay)
				acked = append(acked, false)
			case n < 60:
				open = append(open, receive(1+r.IntN(4), 1+r.IntN(4))...)
			case n < 90 && len(open) > 0:
				i := r.IntN(len(open))
				ack(open[i])
				open = slices.Delete(open, i, i+1)
			case n < 90:
				w.advance(time.Minute)
			case n < 91:
				w.define(2+step, 2+step, settings) // seeks to the start
			case n < 95:
				failover()
			default: // the first definition stays, since the coordinator would replace it
				w.write()
				first := slices.IndexFunc(w.log, func(r []byte) bool { return bytes.Contains(r, []byte(`"definition"`)) })
				from := first + 1 + r.IntN(len(w.log)-first)
				w.log = slices.Delete(w.log, from, min(len(w.log), from+1+r.IntN(3)))
			}
			if len(acked) > 0 && r.IntN(20) == 0 {
				offset := topology.Offset(r.IntN(len(acked)))
				if w.cancel(offset) == nil {
					mayBeCanceled[offset] = true
					canceled[offset] = canceled[offset] || !acked[offset]
				}
			}
			w.advance(time.Millisecond)
		}
		failover()
		for range w.records {
			w.advance(time.Minute)
			for _, d := range receive(10, MaxPage) {
				ack(d)
			}
		}
		last := map[uint64]topology.Offset{}
		for _, r := range w.records {
			last[r.Key] = r.Offset
		}
		for _, job := range w.q().Jobs(w.records) {
			key := w.records[job.Offset].Key
			isOptional := w.q().RunsLatest() && key != 0
			if isOptional && job.Offset == last[key] && !mayBeCanceled[job.Offset] {
				w.check(lastRun[key] == job.Offset, fmt.Sprintf("seed %d ran offset %d after %d", seed, lastRun[key], job.Offset))
			}
			if !acked[job.Offset] {
				mayBeReplaced := isOptional && job.Offset < last[key]
				w.check(canceled[job.Offset] || mayBeReplaced, fmt.Sprintf("seed %d skipped offset %d", seed, job.Offset))
				w.check(job.State != topology.StateAcked, fmt.Sprintf("seed %d shows offset %d as acked", seed, job.Offset))
			}
		}
	}
}

// The scan gives a canceled job no entry, so none replaces the head whose removal was lost.
func TestQ1LostEndOfAChainSkipsNoJob(t *testing.T) {
	const key = 1
	w := newWorld(t, `{"ordering":"key","maxDeliveries":0}`)
	w.produce(key, 0)
	first := w.lease(w.prepare(1, MaxPage), false)
	w.settle(first[0], core.VerdictAck)
	w.write()
	w.log = w.log[:len(w.log)-1]

	w.produce(key, 0)
	w.check(w.cancel(1) == nil, "the job cannot be canceled")
	w.prepare(1, MaxPage)
	w.failover()

	w.produce(key, 0)
	w.prepare(10, MaxPage)
	w.failover() // the head must now find its successors by their number

	var delivered []topology.Offset
	for range w.records {
		w.advance(time.Minute)
		for _, d := range w.lease(w.prepare(10, MaxPage), false) {
			delivered = append(delivered, d.Offset)
			w.settle(d, core.VerdictAck)
		}
	}
	if !slices.Equal(delivered, []topology.Offset{0, 2}) {
		t.Errorf("delivered %v, want 0 again and then 2", delivered)
	}
}

// The records after a lost seek start where the scan goes back to, so they look like its continuation.
func TestQ17LostSeekRevivesNoReplacedJob(t *testing.T) {
	const key, settings = 1, `{"ordering":"latest"}`
	w := newWorld(t, settings)
	w.produce(key, 0)
	w.receive(0)
	w.produce(key, 0)
	w.receive() // job 0 stays ahead of job 1
	w.write()

	beforeSeek := len(w.log)
	w.define(2, 2, settings)
	w.write()
	w.log = w.log[:beforeSeek]

	w.produce(0, 0)
	w.must(w.cancel(2)) // a record that does not move the scan
	w.settle(w.receive(1)[0], core.VerdictAck)
	w.failover()
	w.advance(time.Hour)
	w.receive()
}
