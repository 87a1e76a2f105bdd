package codec

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec/codectest"
)

var update = flag.Bool("update", false, "write the golden files of testdata again")

func storedBatch(base topology.Offset, version topology.Version, values ...string) []byte {
	var b recordbatch.Builder
	b.Reset(1_700_000_000_000)
	b.SetCompression(false)
	for _, v := range values {
		b.Append(&recordbatch.Record{Timestamp: 1_700_000_000_000, Key: []byte("k"), Value: []byte(v)})
	}
	batch := b.Seal(nil)
	recordbatch.SetPosition(batch, base, version)
	return batch
}

// docs/internals/formats.md, "Items of a poll", byte for byte: batches that follow one another are one item; another generation, a
// gap, a record delivered again and excluded offsets begin one of their own.
func TestItemsArePinned(t *testing.T) {
	orders, billing := &topology.Topic{Name: "orders", Partitions: 12}, &topology.Topic{Name: "b", Partitions: 1}
	f := PollBatches.New(&core.Buffer{}).(core.BatchEncoder)
	for _, r := range []core.BatchRun{
		{Topic: orders, Partition: 4, Version: 7, First: 11, Next: 12, Deliveries: 1, Batch: storedBatch(10, 7, "a", "b")},
		{Topic: orders, Partition: 4, Version: 7, First: 12, Next: 13, Deliveries: 1, Batch: storedBatch(12, 7, "c")},
		{Topic: orders, Partition: 4, Version: 8, First: 13, Next: 14, Deliveries: 1, Batch: storedBatch(13, 8, "d")},
		{Topic: orders, Partition: 4, Version: 8, First: 20, Next: 21, Deliveries: 1, Batch: storedBatch(20, 8, "e")},
		{Topic: orders, Partition: 4, Version: 8, First: 21, Next: 24, Deliveries: 1, Excluded: []topology.Offset{22}, Batch: storedBatch(21, 8, "f", "-", "g")},
		{Topic: billing, Partition: 0, Version: 1, First: 5, Next: 6, Deliveries: 3, Batch: storedBatch(4, 1, "x", "h", "y")},
	} {
		if !f.AppendBatch(&r) {
			t.Fatalf("%s/%d@%d does not fit", r.Topic.Name, r.Partition, r.First)
		}
	}
	_, parts := f.Finish()
	got := slices.Concat(parts...)
	file := filepath.Join("testdata", "items.hex")
	if *update {
		if err := os.WriteFile(file, []byte(hex.Dump(got)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(want, []byte(hex.Dump(got))) {
		t.Errorf("the answer differs from %s:\n%s", file, hex.Dump(got))
	}
	var values []string
	for _, it := range codectest.ParseBatches(t, got) {
		values = append(values, fmt.Sprint("g", it.Generation, " x", it.Deliveries))
		values = append(values, it.Values(t)...)
	}
	if want := []string{
		"g7 x1", "orders/4@11=b", "orders/4@12=c", "g8 x1", "orders/4@13=d", "g8 x1", "orders/4@20=e",
		"g8 x1", "orders/4@21=f", "orders/4@23=g", "g1 x3", "b/0@5=h",
	}; !slices.Equal(values, want) {
		t.Errorf("the answer reads %q, want %q", values, want)
	}
}
