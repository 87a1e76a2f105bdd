package outbox

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

// fakeLog is a partition with one record per batch. visible <= committed <= len(batches).
type fakeLog struct {
	generation topology.Version
	batches    []recordbatch.Header
	values     []string
	start      int
	committed  int // on a quorum
	visible    int // the leader's own high watermark
	// appending, if set, runs before an append and returns its error.
	appending func() error
}

func (l *fakeLog) bounds(*topology.Topic, topology.Partition) (topology.Version, topology.Offset, topology.Offset, error) {
	return l.generation, topology.Offset(l.start), topology.Offset(l.visible), nil
}

func (l *fakeLog) read(_ context.Context, _ *topology.Topic, _ topology.Partition, from topology.Offset, buf []byte) (data.ReadResult, []byte, error) {
	return data.ReadResult{Batches: []data.Batch{{Header: l.batches[from]}}, Next: from + 1}, buf, nil
}

func (l *fakeLog) CheckReplicas(context.Context, *topology.Topic, topology.Partition, topology.Offset, topology.Version) error {
	return nil
}

func (l *fakeLog) Append(_ context.Context, generation topology.Version, _ *topology.Topic, _ topology.Partition, batch []byte) (_ topology.Offset, err error) {
	if l.appending != nil {
		err = l.appending()
	}
	if generation != l.generation {
		return 0, topology.ErrNotLeader
	}
	if err != nil && !isUnknown(err) {
		return 0, err
	}
	l.add(batch)
	if err == nil {
		l.committed = len(l.batches)
	}
	return topology.Offset(len(l.batches) - 1), err
}

func (l *fakeLog) add(batch []byte) {
	h, err := recordbatch.ParseHeader(batch)
	records, decodeErr := new(recordbatch.Decoder).Decode(batch)
	if err := errors.Join(err, decodeErr); err != nil {
		panic(err)
	}
	h.BaseOffset = topology.Offset(len(l.batches))
	l.batches, l.values = append(l.batches, h), append(l.values, string(records[0].Value))
}

// failOver starts a generation that inherits the first n batches.
func (l *fakeLog) failOver(n int) {
	l.generation++
	l.batches, l.values, l.committed, l.visible = l.batches[:n], l.values[:n], n, n
}

func (l *fakeLog) newLeader() *target { return &target{logs: l, attempts: map[batchID]*attempt{}} }

func seal(value string) []byte {
	var b recordbatch.Builder
	b.Reset(1)
	b.SetCompression(false)
	b.Append(&recordbatch.Record{Timestamp: 1, Value: []byte(value)})
	return b.Seal(nil)
}

func writeOf(value string) redo.Write {
	return redo.Write{Number: 1, Batch: redo.Batch{SealedBatch: core.SealedBatch{Records: 1, Bytes: seal(value)}}}
}

// writeAll repeats w as a machine would, and returns its offset.
func writeAll(t *testing.T, tg *target, topic *topology.Topic, w redo.Write) (_ topology.Offset, calls int) {
	t.Helper()
	for {
		result, err := tg.write(t.Context(), topic, w)
		if calls++; err != nil || calls > 10 {
			t.Fatalf("call %d: %+v, %v", calls, result, err)
		}
		if result.Offset != nil {
			return *result.Offset, calls
		}
		w.Floor = result.Floor
	}
}

func TestH2NewLeaderFindsAnOldWrite(t *testing.T) {
	l, topic := new(fakeLog), new(topology.Topic)
	for range 5 {
		l.add(seal("other"))
		l.batches[len(l.batches)-1].Length = maxSearchBytes / 2
	}
	l.failOver(5)
	writeAll(t, l.newLeader(), topic, writeOf("x"))
	l.failOver(6)
	if offset, calls := writeAll(t, l.newLeader(), topic, writeOf("x")); offset != 5 || calls != 3 || len(l.batches) != 6 {
		t.Errorf("offset %d after %d calls, in the log %q", offset, calls, l.values)
	}
}

func TestH2WriteInDoubtIsNotRepeated(t *testing.T) {
	l, topic := &fakeLog{appending: func() error { return topology.ErrOutcomeUnknown }}, new(topology.Topic)
	tg := l.newLeader()
	for range 2 {
		if _, err := tg.write(t.Context(), topic, writeOf("x")); err == nil || len(l.batches) != 1 {
			t.Fatalf("error %v, log %q", err, l.values)
		}
		tg.sweep()
	}
	l.appending = nil
	l.failOver(0)
	writeAll(t, tg, topic, writeOf("x"))
	l.failOver(1)
	if tg.sweep(); len(tg.attempts) != 0 {
		t.Errorf("%d attempts are remembered", len(tg.attempts))
	}
}

func TestH2DelayedWriteIsNotStoredAfterRemoval(t *testing.T) {
	for name, remove := range map[string]func(*fakeLog, *topology.Topic){
		"retention": func(l *fakeLog, _ *topology.Topic) { l.start = 1 },
		"compaction": func(l *fakeLog, topic *topology.Topic) {
			topic.Config.CleanupPolicy = new(topology.CleanupCompact)
			l.batches[0] = recordbatch.Header{ProducerID: -1, BaseTimestamp: time.Now().Add(-time.Hour).UnixMilli()}
		},
	} {
		l, topic := new(fakeLog), new(topology.Topic)
		writeAll(t, l.newLeader(), topic, writeOf("x"))
		l.failOver(1)
		remove(l, topic)
		if result, err := l.newLeader().write(t.Context(), topic, writeOf("x")); err != nil || result != (redo.WriteResult{Floor: 1, Blind: true}) || len(l.batches) != 1 {
			t.Errorf("%s: %+v, %v, log %q", name, result, err, l.values)
		}
	}
}
