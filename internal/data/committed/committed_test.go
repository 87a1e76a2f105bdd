package committed

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// leader answers for at most step offsets at a time, and not below start.
type leader struct {
	start, stable, step topology.Offset
	aborted             []core.AbortedTxn
	calls               int
}

func (l *leader) Outcomes(_ context.Context, _ topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error) {
	if l.calls++; from < l.start {
		return core.TxnOutcomes{}, topology.ErrUnavailable
	}
	o := core.TxnOutcomes{End: min(to, l.stable, from+l.step)}
	for _, t := range l.aborted {
		if t.First < o.End && from <= t.Last {
			o.Aborted = append(o.Aborted, t)
		}
	}
	return o, nil
}

// read returns a batch of two offsets for each character: '-' is outside any transaction, a lower-case
// letter belongs to that producer's, and an upper-case letter is its marker.
func read(batches string) data.ReadResult {
	r := data.ReadResult{Bytes: []byte(batches)}
	for i, c := range batches {
		h := recordbatch.Header{BaseOffset: r.Next, LastOffsetDelta: 1, ProducerID: int64(c | 0x20)}
		if c >= 'a' {
			h.Attributes = 0x10
		} else if c >= 'A' {
			h.Attributes = 0x30
		}
		r.Batches, r.Next = append(r.Batches, data.Batch{Header: h, Bytes: r.Bytes[i : i+1]}), h.Next()
	}
	return r
}

func TestX10FilterLeavesOnlyCommittedBatches(t *testing.T) {
	aborted := []core.AbortedTxn{{ProducerID: 'a', First: 0, Last: 8}, {ProducerID: 'a', First: 16, Last: 20}}
	const log = "ab-aAaABa-Ab-"
	for name, c := range map[string]struct {
		leader  leader
		batches string
		markers bool
		want    string // batches, next offset, blocked
		calls   int
	}{
		"no transactions":          {leader{}, "---", false, "--- 6 false", 0},
		"only markers":             {leader{}, "-AB", false, "- 6 false", 0},
		"interleaved":              {leader{stable: 26, step: 99}, log, false, "b-a-b- 26 false", 1},
		"with markers":             {leader{stable: 26, step: 99}, log, true, "b-AaAB-Ab- 26 false", 1},
		"outcomes in parts":        {leader{stable: 26, step: 1}, log, false, "b-a-b- 26 false", 6},
		"open at the end":          {leader{stable: 22, step: 99}, log, false, "b-a- 22 true", 2},
		"open at the beginning":    {leader{step: 99}, log, false, " 0 true", 1},
		"log start within a batch": {leader{start: 1, stable: 26, step: 99}, log, false, "b-a-b- 26 false", 1},
	} {
		c.leader.aborted = aborted
		r := read(c.batches)
		shared := r.Batches
		f, err := Filter(t.Context(), &c.leader, topology.LogID{}, &r, c.markers)
		var kept []byte
		for _, b := range r.Batches {
			kept = append(kept, b.Bytes...)
		}
		if got := fmt.Sprintf("%s %d %v", kept, r.Next, f.Blocked); err != nil || got != c.want || c.leader.calls != c.calls {
			t.Errorf("%s: got %q, %v after %d calls, want %q after %d", name, got, err, c.leader.calls, c.want, c.calls)
		}
		if f.Removed != int(r.Next)/2-len(kept) || (f.Removed > 0) != (r.Bytes == nil) {
			t.Errorf("%s: %d bytes were removed, and the run is %q", name, f.Removed, r.Bytes)
		}
		for i, b := range shared {
			if b.Bytes[0] != c.batches[i] {
				t.Errorf("%s: the input was changed", name)
			}
		}
	}
}

func TestX10UnknownOutcomeIsNoCommit(t *testing.T) {
	r := read("-a")
	if _, err := Filter(t.Context(), &leader{start: 9}, topology.LogID{}, &r, false); !errors.Is(err, topology.ErrUnavailable) || len(r.Batches) > 0 {
		t.Errorf("got %d batches and %v, want none and the leader's error", len(r.Batches), err)
	}
}
