//go:build integration

package kafka_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// The sizes make responses that mix file ranges with copied batches.
func TestBacklogSkipsDamageOnBothPorts(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	const damaged = 5
	dir, records := t.TempDir(), noiseRecords(slices.Repeat([]int{300_000, 40, 90_000, 700, 20_000, 250_000, 9}, 3)...)
	b := nodetest.Start(t, "--data-dir="+dir)
	b.Create("t", 2)
	b.Add("t", 0, records...)
	b.Add("t", 1, records...)
	b.Stop()
	b = nodetest.Start(t, "--data-dir="+dir) // a clean stop has flushed the segments
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Ext(path) != ".log" {
			return nil
		}
		stored, err := os.ReadFile(path)
		if at := bytes.Index(stored, records[damaged].Value[:100]); at >= 0 {
			stored[at]++
			return os.WriteFile(path, stored, 0o600)
		}
		return err
	})
	native, clientErr := client.New(client.Config{Servers: []string{b.URL}})
	if err := errors.Join(err, clientErr); err != nil {
		t.Fatal(err)
	}
	defer native.Close()

	next, end := make([]int64, 2), int64(len(records))
	expect := func(partition int, offset int64, value []byte) {
		t.Helper()
		if next[partition] == damaged {
			next[partition]++
		}
		if offset != next[partition] || !bytes.Equal(value, records[offset].Value) {
			t.Fatalf("partition %d: got offset %d with %d bytes, want offset %d", partition, offset, len(value), next[partition])
		}
		next[partition]++
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for cl := newClient(t, b); slices.Min(next) < end && ctx.Err() == nil; {
		for partition, p := range fetchPartitions(t, cl, fetchFrom("t", next...)) {
			fetched, _ := decodeFetched(t, p)
			for _, r := range fetched {
				expect(partition, r.Offset, r.Value)
			}
		}
	}

	clear(next)
	consumer, err := native.Consumer(client.ConsumerConfig{Group: "g", Topics: []string{"t"}, StartAt: client.Earliest})
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close(ctx)
	for r, err := range consumer.Records(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		if expect(int(r.Partition), r.Offset, r.Value); slices.Min(next) == end {
			return
		}
	}
	t.Fatalf("the consumer stopped at offsets %v", next)
}
