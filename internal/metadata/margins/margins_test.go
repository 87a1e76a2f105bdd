package margins

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// cluster has one topic, whose only partition has records at [0, 10), a transaction marker at 10 and
// an empty batch at [11, 100).
type cluster struct {
	topic  topology.Topic
	writes int
	err    error // of a write
}

var deleted = uuid.UUID{2}

func (c *cluster) IsDeleted(id uuid.UUID) bool { return id == deleted }

func (c *cluster) ByID(id uuid.UUID) (topology.Topic, bool) { return c.topic, id == c.topic.ID }

func (c *cluster) AddMargins(_ context.Context, _ *topology.Topic, margins []topology.Margins) error {
	if c.writes++; c.err == nil {
		c.topic.AddMargins(margins)
	}
	return c.err
}

func readLog(_ context.Context, _ topology.LogID, _ topology.Layout, from topology.Offset, _ int, _ []byte) (data.ReadResult, []byte, error) {
	h := recordbatch.Header{Records: 10}
	var err error
	switch {
	case from == 10:
		h, err = recordbatch.ParseHeader(recordbatch.AppendMarker(nil, 1, 0, true, 0))
		h.BaseOffset = 10
	case from > 10 && from < 100:
		h, err = recordbatch.ParseHeader(recordbatch.AppendHole(nil, from, 100, 0)) // clipped, as by the store
	case from >= 100:
		err = &topology.OutOfRange{End: 100}
	}
	return data.ReadResult{Batches: []data.Batch{{Header: h}}}, nil, err
}

func newRecorder() (Recorder, *cluster) {
	c := &cluster{topic: topology.Topic{ID: uuid.UUID{1}, Partitions: 1}}
	return Recorder{Catalog: c, ReadLog: readLog}, c
}

func TestA18CopiedMarginCoversNoRecord(t *testing.T) {
	r, c := newRecorder()
	// The source lost offsets 5 to 9 after they were mirrored, and the mirror has not reached the second run.
	for range 2 {
		if err := r.Copy(t.Context(), c.topic, []topology.Margins{{{5, 100}, {200, 300}}, {{1, 2}}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := fmt.Sprint(c.topic.MarginsOf(0)); got != "[[10 100]]" || c.writes != 1 {
		t.Errorf("margins %s after %d writes, want [[10 100]] after one", got, c.writes)
	}
}

func TestQueuedRunsAreRecordedOnce(t *testing.T) {
	r, c := newRecorder()
	var q Queue
	q.Add(c.topic.Log(0), 11, 500)
	q.Add(topology.LogID{Topic: deleted}, 1, 2)
	for _, c.err = range []error{topology.ErrUnavailable, nil} {
		r.drain(t.Context(), &q)
	}
	q.Add(c.topic.Log(0), 11, 500) // after a restart
	r.drain(t.Context(), &q)
	if got := fmt.Sprint(c.topic.MarginsOf(0)); got != "[[10 500]]" || c.writes != 2 || len(q.runs) > 0 {
		t.Errorf("margins %s after %d writes, with %v left; want [[10 500]] after two", got, c.writes, q.runs)
	}
}

// A link copies margins within the timeout of a sync, and each read may go to another broker.
func TestWidestTopicIsCopiedInSeveralAttempts(t *testing.T) {
	const partitions, readsPerAttempt, attempts = 12288, 10_000, 6
	r, c := newRecorder()
	c.topic.Partitions = partitions
	source := slices.Repeat([]topology.Margins{{{10, 100}}}, partitions)
	var err error
	for range attempts {
		ctx, cancel := context.WithCancel(t.Context())
		reads := 0
		r.ReadLog = func(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
			reads++
			if reads > readsPerAttempt {
				cancel()
				return data.ReadResult{}, nil, ctx.Err()
			}
			return readLog(ctx, log, layout, from, maxBytes, buf)
		}
		err = r.Copy(ctx, c.topic, source)
		cancel()
		if err == nil {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	for p := range topology.Partition(partitions) {
		if got := c.topic.MarginsOf(p); !slices.Equal(got, source[p]) {
			t.Fatalf("partition %d has the margins %v, want %v", p, got, source[p])
		}
	}
}
