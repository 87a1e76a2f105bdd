package fetch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// holedLogs have nothing of a log; another replica has batches of it, of batchRecords each.
type holedLogs struct {
	Logs
	end  topology.Offset
	read int // local reads
}

const (
	batchRecords = 10
	batchSize    = 10 << 10
)

func (h *holedLogs) Read(_ topology.LogID, from topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	h.read++
	return data.ReadResult{Next: h.end, Missing: []data.OffsetRange{{From: from, To: h.end}}}, buf, nil
}

// fakeRemote is the other replica. Its batches are given as they are, in buf.
type fakeRemote struct {
	asked int
	bytes int
	err   error
	hook  func()
}

func (d *fakeRemote) ReadRemote(_ context.Context, _ topology.LogID, _ topology.Layout, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	d.asked++
	if d.hook != nil {
		d.hook()
	}
	if d.err != nil {
		return data.ReadResult{Next: from}, buf, d.err
	}
	base := from - from%batchRecords
	n := max(1, min(maxBytes/batchSize, int(to-base+batchRecords-1)/batchRecords))
	if cap(buf) < n*batchSize {
		buf = make([]byte, n*batchSize)
	}
	buf = buf[:n*batchSize]
	r := data.ReadResult{}
	for i := range n {
		c := data.Batch{Bytes: buf[i*batchSize : (i+1)*batchSize]}
		c.Header.BaseOffset, c.Header.Records = base+topology.Offset(i*batchRecords), batchRecords
		c.Header.LastOffsetDelta = batchRecords - 1
		copy(c.Bytes, fmt.Sprint(c.Header.BaseOffset))
		r.Batches = append(r.Batches, c)
		r.Next = c.Header.Next()
		d.bytes += batchSize
	}
	return r, buf, nil
}

// docs/internals/groups.md: older spans come from a replica that has them. A reader that takes one batch, or less, at a time has each of them
// sent about once.
func TestRemoteRangesAreFetchedOnce(t *testing.T) {
	const end = 4000
	logs, far := &holedLogs{end: end}, &fakeRemote{}
	l := NewReader(Config{Logs: logs, Remote: far})
	var buf []byte
	reads := 0
	for at := topology.Offset(0); at < end; reads++ {
		r, b, err := l.read(t.Context(), topology.LogID{}, 1, at, 1, buf, &Slot{})
		if buf = b; err != nil || len(r.Batches) != 1 || !r.Remote {
			t.Fatalf("at %d: %v %v", at, r, err)
		}
		c := r.Batches[0]
		want := fmt.Sprint(at - at%batchRecords)
		if c.Header.BaseOffset != at-at%batchRecords || string(c.Bytes[:len(want)]) != want || r.Next != c.Header.Next() {
			t.Fatalf("at %d: chunk %v, next %d", at, c.Header, r.Next)
		}
		at += 3 // a poll of 3 records
	}
	ratio := float64(far.bytes) / (end / batchRecords * batchSize)
	t.Logf("%d reads, %d questions, %.2f bytes fetched for a byte of the log", reads, far.asked, ratio)
	if ratio > 1.1 {
		t.Errorf("%.2f bytes are fetched for a byte of the log, want about 1", ratio)
	}
}

// What is kept is bounded, gives way to what is newer, and is never more than asked for nor beyond what is missing.
func TestRemoteCacheIsBounded(t *testing.T) {
	var p remoteCache
	batches := func(from topology.Offset, n int) []data.Batch {
		r, _, _ := (&fakeRemote{}).ReadRemote(t.Context(), topology.LogID{}, 1, from, from+topology.Offset(n*batchRecords), n*batchSize, nil)
		return r.Batches
	}
	logs := make([]topology.LogID, 2*maxCachedRanges)
	for i := range logs {
		logs[i].Partition = topology.Partition(i)
		p.keep(logs[i], 0, batches(0, 3))
	}
	for i, log := range logs {
		if r := p.read(log, 5, 1000, 1); (len(r.Batches) > 0) != (i >= maxCachedRanges) {
			t.Errorf("log %d: %d chunks", i, len(r.Batches))
		}
	}
	log := logs[len(logs)-1]
	if r := p.read(log, 12, 1000, 2*batchSize); len(r.Batches) != 2 || r.Batches[0].Header.BaseOffset != 10 || r.Next != 30 {
		t.Errorf("%v", r)
	}
	if r := p.read(log, 12, 20, 1<<20); len(r.Batches) != 1 || r.Next != 20 {
		t.Errorf("beyond what is missing: %v", r)
	}
	if r := p.read(log, 30, 1000, 1<<20); len(r.Batches) != 0 {
		t.Errorf("behind what is kept: %v", r)
	}
	p.keep(log, 25, batches(0, 3)) // in place of the other
	if r := p.read(log, 5, 1000, 1<<20); len(r.Batches) != 0 || len(p.list) != maxCachedRanges {
		t.Errorf("%v, %d pieces", r, len(p.list))
	}
	p.keep(log, 100, batches(100, 2*ReadBytes/batchSize+1))
	if r := p.read(log, 100, 1000, 1); len(r.Batches) != 0 {
		t.Errorf("a piece that is too large is kept")
	}
	p.keep(log, 100, nil)
}

// A turn is not held while another broker is waited for, and none is left when that fails.
func TestRemoteReadReleasesItsSlot(t *testing.T) {
	turns := make(Semaphore, 1)
	turn := Slot{Semaphore: turns}
	far := &fakeRemote{hook: func() {
		if len(turns) != 0 {
			t.Error("the turn is held while another broker is asked")
		}
	}}
	l := NewReader(Config{Logs: &holedLogs{end: 100}, Remote: far})
	for _, err := range []error{nil, errors.New("gone")} {
		far.err = err
		if err := turn.Acquire(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		_, _, got := l.read(t.Context(), topology.LogID{}, 1, 0, 50*batchSize, nil, &turn)
		if (got != nil) != (err != nil) || err != nil && !errors.Is(got, ErrGap) {
			t.Errorf("%v, want %v", got, err)
		}
		turn.Release()
		if len(turns) != 0 {
			t.Error("a turn is left")
		}
	}
}

// docs/internals/groups.md: a consumer that is far behind does not disturb those at the tail: they need no turn, and whoever is gone waits for
// none.
func TestTheTailNeedsNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := make(Semaphore, 1)
		busy := Slot{Semaphore: turns}
		if err := busy.Acquire(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		tail := Slot{Semaphore: turns}
		if err := tail.Acquire(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		tail.Release() // gives up nothing
		if len(turns) != 1 {
			t.Fatal("the turn of another one was given up")
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var order []int
		wg.Go(func() {
			gone := Slot{Semaphore: turns}
			if err := gone.Acquire(ctx, true); !errors.Is(err, context.Canceled) {
				t.Errorf("%v", err)
			}
			gone.Release()
		})
		synctest.Wait()
		for i := range 3 {
			wg.Go(func() {
				next := Slot{Semaphore: turns}
				if err := next.Acquire(t.Context(), true); err != nil {
					t.Error(err)
				}
				order = append(order, i)
				next.Release()
			})
			synctest.Wait()
		}
		cancel()
		busy.Release()
		wg.Wait()
		if fmt.Sprint(order) != "[0 1 2]" {
			t.Errorf("turns went %v", order)
		}
	})
}

func (*fakeRemote) HasOnlyCopy(topology.LogID) bool { return false }
