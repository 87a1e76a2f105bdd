package interbroker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// memLog is a Datalog of one log whose batch i holds the offsets [10·i, 10·i+10); some batches are missing.
type memLog struct {
	log     topology.LogID
	batches int
	size    int
	missing map[int]bool

	mu   sync.Mutex
	hold chan struct{} // under mu: reads wait for it
	err  error         // under mu
}

func (m *memLog) end() topology.Offset { return topology.Offset(10 * m.batches) }
func (m *memLog) Info(id topology.LogID) (i data.LogInfo) {
	if id == m.log {
		i.End, i.HighWatermark = m.end(), m.end()-10
	}
	return i
}

func (m *memLog) Compaction(topology.LogID) topology.Compaction { return topology.Compaction{} }

func (m *memLog) batch(i int) []byte { return bytes.Repeat([]byte{byte(i)}, m.size) }

func (m *memLog) ReadTo(id topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	m.mu.Lock()
	hold, err := m.hold, m.err
	m.mu.Unlock()
	if hold != nil {
		<-hold
	}
	res := data.ReadResult{Next: from}
	if err != nil {
		return res, buf, err
	}
	if id != m.log || from > m.end() {
		return res, buf, &data.OutOfRange{Start: 0, End: m.end()}
	}
	buf = buf[:0]
	for i := int(from / 10); i < m.batches && res.Next < to; i++ {
		res.Next = topology.Offset(10*i + 10)
		if m.missing[i] {
			res.Missing = append(res.Missing, data.OffsetRange{From: res.Next - 10, To: res.Next})
			continue
		}
		if len(buf) > 0 && len(buf)+m.size > maxBytes {
			res.Next -= 10
			break
		}
		at := len(buf)
		buf = append(buf, m.batch(i)...)
		res.Batches = append(res.Batches, data.Batch{Bytes: buf[at:]})
	}
	at := 0
	for i := range res.Batches { // buf may have moved
		res.Batches[i].Bytes = buf[at : at+m.size]
		at += m.size
	}
	return res, buf, nil
}

func TestStreamFile(t *testing.T) {
	w := newWorld(t, 3)
	w.cfg.FailureTimeout = 5 * time.Second
	id := topology.LogID{Topic: uuid.New(), Partition: 2}
	whole := &memLog{log: id, batches: 100, size: 100 << 10}
	holed := &memLog{log: id, batches: 100, size: 100 << 10, missing: map[int]bool{3: true, 4: true}}
	a := w.start(0, setup{datalog: &memLog{log: id, batches: 20, missing: map[int]bool{5: true, 12: true}}})
	b, c := w.start(1, setup{datalog: holed}), w.start(2, setup{datalog: whole})
	w.together(a, b, c)
	dialed(t, a, 1, Streaming)
	dialed(t, a, 2, Streaming)
	topic := &topology.TopicDataID{Log: id, Layout: 12}
	ctx := t.Context()

	var buf []byte
	at, n := topology.Offset(20), 0
	for at < 900 { // whole batches, some at a time, from one peer
		res, grown, err := a.StreamFile(ctx, []topology.Ordinal{2}, topic, at, 900, 1<<20, buf)
		if err != nil {
			t.Fatal(err)
		}
		buf = grown
		if res.Peer != 2 || res.End != 1000 || res.HighWatermark != 990 || len(res.Batches) == 0 || res.Next <= at {
			t.Fatalf("at %d: %+v", at, res)
		}
		for i, batch := range res.Batches {
			if !bytes.Equal(batch, whole.batch(int(at)/10+i)) {
				t.Fatalf("chunk %d from %d on is wrong", i, at)
			}
		}
		n += len(res.Batches)
		at = res.Next
	}
	if n != 88 {
		t.Errorf("%d chunks", n)
	}

	res, _, err := a.StreamFile(ctx, []topology.Ordinal{1}, topic, 20, 60, 1<<20, nil)
	if err != nil || len(res.Batches) != 2 || !reflect.DeepEqual(res.Missing, []data.OffsetRange{{From: 30, To: 40}, {From: 40, To: 50}}) {
		t.Errorf("around a gap: %d chunks, missing %v, %v", len(res.Batches), res.Missing, err)
	}
	res, _, err = a.StreamFile(ctx, []topology.Ordinal{1, 2}, topic, 30, 50, 1<<20, nil)
	if err != nil || res.Peer != 2 || len(res.Batches) != 2 {
		t.Errorf("what the first peer lacks comes from broker %d: %d chunks, %v", res.Peer, len(res.Batches), err)
	}
	for _, peers := range [][]topology.Ordinal{{1, 2}, {2, 1}} {
		res, grown, err := a.StreamFile(ctx, peers, topic, 30, 70, 1<<20, nil)
		if err != nil || res.Peer != 2 || len(res.Batches) != 4 || !bytes.Equal(grown[:100<<10], whole.batch(3)) {
			t.Errorf("what the first peer lacks, and has more behind it, comes from broker %d of %v: %d chunks, %v", res.Peer, peers, len(res.Batches), err)
		}
	}
	if res, _, err = a.StreamFile(ctx, []topology.Ordinal{1}, topic, 30, 50, 1<<20, nil); err != nil || len(res.Batches) != 0 || res.Next != 50 {
		t.Errorf("what nobody has: %+v, %v", res, err)
	}
	// Above the high watermark there may be a tail that was decided away: only who names its generation gets it (P4, P9).
	named := &topology.TopicDataID{Log: id, Layout: 12, Generation: topology.GenerationID{Version: 1}}
	for tail, want := range map[*topology.TopicDataID]int{topic: 1, named: 2} {
		if res, _, err = a.StreamFile(ctx, []topology.Ordinal{2}, tail, 980, 1000, 1<<20, nil); err != nil || len(res.Batches) != want {
			t.Errorf("the tail for %+v: %d chunks, %v", tail.Generation, len(res.Batches), err)
		}
	}
	var out *data.OutOfRange
	if _, _, err = a.StreamFile(ctx, []topology.Ordinal{1, 2}, topic, 5000, 6000, 1<<20, nil); !errors.As(err, &out) || out.End != 1000 {
		t.Errorf("past the end: %v", err)
	}

	whole.mu.Lock()
	whole.err = fmt.Errorf("bytes are written again: %w", topology.ErrUnavailable)
	whole.mu.Unlock()
	if _, _, err = a.StreamFile(ctx, []topology.Ordinal{2}, topic, 0, 60, 1<<20, nil); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("of a log that cannot be read: %v", err)
	}
}

// A broker that has not opened its logs says so. One that does not answer is given up, and one that goes too.
func TestStreamsEnd(t *testing.T) {
	w := newWorld(t, 2)
	id := topology.LogID{Topic: uuid.New()}
	slow := &memLog{log: id, batches: 3, size: 10, hold: make(chan struct{})}
	free := sync.OnceFunc(func() { close(slow.hold) })
	t.Cleanup(free)
	a, b := w.start(0, setup{}), w.start(1, setup{datalog: slow})
	w.together(a, b)
	dialed(t, a, 1, Streaming)
	dialed(t, b, 0, Streaming)
	topic := &topology.TopicDataID{Log: id, Layout: 1}
	if _, _, err := b.StreamFile(t.Context(), []topology.Ordinal{0}, topic, 0, 10, 100, nil); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("not opened: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, _, err := a.StreamFile(ctx, []topology.Ordinal{1}, topic, 0, 10, 100, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("given up: %v", err)
	}
	// More than a peer makes at a time: it says busy instead of holding them.
	var all sync.WaitGroup
	busy := make(chan error, 3*maxAskers)
	for range cap(busy) {
		all.Go(func() {
			_, _, err := a.StreamFile(context.Background(), []topology.Ordinal{1}, topic, 0, 10, 100, nil)
			busy <- err
		})
	}
	if err := <-busy; !errors.Is(err, topology.ErrBusy) {
		t.Errorf("one too many: %v", err)
	}
	dialed(t, a, 1, Streaming).Close()
	all.Wait() // those that waited end with the connection
	free()
	eventually(t, "another connection that answers", func() bool {
		_, _, err := a.StreamFile(t.Context(), []topology.Ordinal{1}, topic, 0, 10, 100, nil)
		return err == nil
	})
}
