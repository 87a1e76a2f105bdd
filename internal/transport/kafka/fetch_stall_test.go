//go:build integration

package kafka_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The response exceeds the socket buffers, so sendfile blocks inside a file range. The pin expires
// after one second, and the broker must copy the rest from exactly that byte.
func TestStalledClientReceivesExactBacklog(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	dir, records := t.TempDir(), noiseRecords(slices.Repeat([]int{500_001}, 12)...)
	b := nodetest.Start(t, "--data-dir="+dir)
	b.Create("t", 1)
	b.Add("t", 0, records...)
	b.Stop()
	// A clean stop has flushed the segments. The budget keeps both responses from being shortened.
	b = nodetest.Start(t, "--data-dir="+dir, "--read-memory-budget=128MiB")

	req := fetchFrom("t", 0)
	req.Version, req.MinBytes, req.MaxWaitMillis = 11, 1, 10_000
	req.Topics[0].Partitions[0].PartitionMaxBytes = 8 << 20
	c := dialRaw(t, b)
	if err := c.SetReadBuffer(128 << 10); err != nil {
		t.Fatal(err)
	}
	c.send(encodeRequest(req, 1))
	var size uint32
	if err := binary.Read(c, binary.BigEndian, &size); err != nil {
		t.Fatal(err)
	}
	time.Sleep(1100 * time.Millisecond)
	frame := make([]byte, size)
	if _, err := io.ReadFull(c, frame); err != nil {
		t.Fatal(err)
	}

	resp := kmsg.FetchResponse{Version: req.Version}
	if err := resp.ReadFrom(frame[4:]); err != nil {
		t.Fatal(err)
	}
	fetched, _ := decodeFetched(t, resp.Topics[0].Partitions[0])
	if len(fetched) != len(records) {
		t.Fatalf("got %d records, want %d", len(fetched), len(records))
	}
	for i, r := range fetched {
		if !bytes.Equal(r.Value, records[i].Value) {
			t.Errorf("record %d differs", i)
		}
	}
	c.send(encodeRequest(req, 1))
	if !bytes.Equal(c.receive(), frame) {
		t.Error("the same fetch without a stall returns different bytes")
	}
}
