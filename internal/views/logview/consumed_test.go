package logview

import (
	"errors"
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// A new leader stores a log up to 5, and its predecessor wrote up to 8. A group that has committed
// 8 must not be reset.
func TestReadInheritedTail(t *testing.T) {
	for from, want := range map[topology.Offset]data.ReadResult{
		6: {Next: 8, Missing: []data.OffsetRange{{From: 6, To: 8}}},
		8: {Next: 8},
	} {
		if got, err := readInheritedTail(from, 8, &data.OutOfRange{End: 5}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("read at %d: %+v, %v; want %+v", from, got, err, want)
		}
	}
	_, err := readInheritedTail(9, 8, &data.OutOfRange{End: 5})
	if out, ok := errors.AsType[*data.OutOfRange](err); !ok || out.End != 8 {
		t.Errorf("read at 9: %v, want out of range with the end 8", err)
	}
}

// After a crash, the high watermark is that of the last checkpoint until the generation opens.
func TestP2StateIsReplayedToTheDecidedEnd(t *testing.T) {
	r := newFakeReplica(t)
	r.hold(0, 5)
	r.decided[r.log] = topology.LogEnd{End: 8}
	if _, ok := r.Led().ReplayEnd(r.log, token.Min); ok {
		t.Error("the log can be replayed before the generation is open")
	}
	r.leads = true
	if end, ok := r.Led().ReplayEnd(r.log, token.Min); !ok || end != 8 || r.Consumed().Info(r.log).HighWatermark != 8 {
		t.Errorf("replay ends at %d, %v, and the bounds are %+v; want 8", end, ok, r.Consumed().Info(r.log))
	}
	r.lostFrom = 5
	if end, ok := r.Led().ReplayEnd(r.log, token.Min); !ok || end != 5 {
		t.Errorf("with a lost tail, replay ends at %d, %v; want 5", end, ok)
	}
}

// A single broker skips missing records, so it must not report those that it has.
func TestReadDuringTheOpeningOfAGenerationMissesNothing(t *testing.T) {
	r := newFakeReplica(t)
	r.write(r.log, 3)
	r.leads, r.decided[r.log] = true, topology.LogEnd{End: 3}
	r.onInherit = func() { r.Store.SetHighWatermark(r.log, 3) }
	if res, _, err := r.Consumed().Read(r.log, 0, 1<<20, nil); err != nil || len(res.Batches) != 3 || len(res.Missing) > 0 {
		t.Errorf("read %d batches and missed %v, %v; want all 3", len(res.Batches), res.Missing, err)
	}
}
