package anycopy

import (
	"context"
	"errors"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/span"
)

// A fakeLog has one batch of 256 KiB per offset, appended at as many ms. Each letter says where that
// batch is: l for local, r for remote, x for lost and u for unreachable.
type fakeLog struct {
	places      []byte
	remoteReads int
}

func (f *fakeLog) read(place byte, from, to topology.Offset) (res data.ReadResult) {
	for at := from; at < to; at++ {
		if f.places[at] == place {
			res.Batches = []data.Batch{{Header: recordbatch.Header{BaseOffset: at, BaseTimestamp: int64(at), Length: 256 << 10}}}
			break
		}
	}
	return res
}

func (f *fakeLog) ReadTo(_ topology.LogID, from, to topology.Offset, _ int, _ []byte) (data.ReadResult, []byte, error) {
	return f.read('l', from, to), nil, nil
}

func (f *fakeLog) ReadRemote(_ context.Context, _ topology.LogID, from, to topology.Offset, _ int, _ []byte) (data.ReadResult, []byte, error) {
	f.remoteReads++
	if f.places[from] == 'u' {
		return data.ReadResult{}, nil, &topology.OutOfRange{Start: to, End: to}
	}
	return f.read('r', from, to), nil, nil
}

func (f *fakeLog) Lost(_ topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return at + 1, f.places[at] == 'x'
}

func (f *fakeLog) Gaps(topology.LogID, topology.Offset) (gaps []data.OffsetRange) {
	for at := range topology.Offset(len(f.places)) {
		if f.places[at] != 'l' {
			gaps = append(gaps, data.OffsetRange{From: at, To: at + 1})
		}
	}
	return span.Merge(gaps)
}

func (f *fakeLog) OffsetForTimeIn(_ topology.LogID, within data.OffsetRange, t time.Time) (topology.Offset, error) {
	res := f.read('l', topology.Offset(t.UnixMilli()), within.To)
	if len(res.Batches) == 0 {
		return within.To, nil
	}
	return res.Batches[0].Header.BaseOffset, nil
}

func (f *fakeLog) search(ms int) (topology.Offset, error) {
	all := data.OffsetRange{To: topology.Offset(len(f.places))}
	return OffsetForTime(context.Background(), f, topology.LogID{}, all, time.UnixMilli(int64(ms)))
}

func TestP19AGapIsNeverSkipped(t *testing.T) {
	f := &fakeLog{places: []byte("lrxul")}
	for at := range topology.Offset(len(f.places)) {
		place := f.places[at]
		res, _, err := Read(t.Context(), f, topology.LogID{}, at, 5, 1, nil)
		if place == 'u' {
			_, outOfRange := errors.AsType[*topology.OutOfRange](err)
			if !errors.Is(err, ErrGap) || outOfRange {
				t.Errorf("unreachable offset: error %v, want only ErrGap", err)
			}
			continue
		}
		if err != nil || res.Next != at+1 || res.Lost() != (place == 'x') || res.Remote != (place == 'r') {
			t.Errorf("offset %d (%c): %+v, %v", at, place, res, err)
		}
	}
}

func TestOffsetForTimeSearchesGaps(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := &fakeLog{places: []byte(rapid.StringMatching(`(r{1,40}|x{1,20}|l){1,8}`).Draw(t, "places"))}
		for ms := range len(f.places) + 1 {
			want := ms
			for want < len(f.places) && f.places[want] == 'x' {
				want++
			}
			f.remoteReads = 0
			got, err := f.search(ms)
			if err != nil || int(got) != want || f.remoteReads > 14 {
				t.Fatalf("time %d: offset %d, %v after %d remote reads, want %d", ms, got, err, f.remoteReads, want)
			}
		}
	})
}

func TestOffsetForTimeNeedsOnlyTheGapThatMayMatch(t *testing.T) {
	f := &fakeLog{places: []byte("uull")}
	if got, err := f.search(1); !errors.Is(err, ErrGap) {
		t.Errorf("a time within the gap: offset %d, %v, want ErrGap", got, err)
	}
	if got, err := f.search(3); got != 3 || err != nil {
		t.Errorf("a time after the gap: offset %d, %v, want 3", got, err)
	}
	f = &fakeLog{places: []byte("llru")}
	if got, err := f.search(9); got != 3 || !errors.Is(err, ErrGap) {
		t.Errorf("a time after all that can be read: offset %d, %v, want the lower bound 3 with ErrGap", got, err)
	}
}
