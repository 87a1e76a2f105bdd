package producehttp

import (
	"bytes"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// BenchmarkBatchEndpoint posts the same 64 records of 1 KiB as text, as a compressed batch and as a plain one, over 16
// connections.
func BenchmarkBatchRequest(b *testing.B) {
	const lines = 64
	values := fixture.Payloads(1 << 10)[:lines]
	seal := func(packed bool) []byte {
		var builder recordbatch.Builder
		builder.Reset(time.Now().UnixMilli())
		builder.SetCompression(packed)
		for i, v := range values {
			builder.Append(&recordbatch.Record{Timestamp: time.Now().UnixMilli(), Key: fmt.Appendf(nil, "k%d", i), Value: v})
		}
		return builder.Seal(nil)
	}
	for _, c := range []struct {
		name, kind string
		body       []byte
	}{
		{"ndjson", typeLines, bytes.Join(values, []byte("\n"))},
		{"zstd", typeBatches, seal(true)},
		{"plain", typeBatches, seal(false)},
	} {
		b.Run(c.name, func(b *testing.B) {
			store := fixture.NewNullStore()
			d := newTestHandler(b, producing.CoalescerConfig{Replicator: fixture.Replicate(store)}, nil)
			addr := startServer(b, d, true, nil).addr
			b.SetBytes(lines << 10)
			var left atomic.Int64
			left.Store(int64(b.N))
			fixture.Measure(b, store, b.N*lines, func() {
				var wg sync.WaitGroup
				for i := range 16 {
					req := fmt.Appendf(nil, "POST /v1/topic/a/messages?partition=%d HTTP/1.1\r\nHost: b\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n", i%12, c.kind, len(c.body))
					wg.Go(func() { pumpSame(b, addr, append(req, c.body...), &left) })
				}
				wg.Wait()
			})
		})
	}
}

// BenchmarkLoneBatch posts one record at a time, as the Go client does at a low rate. Each request
// pays for a whole group commit.
func BenchmarkLoneBatch(b *testing.B) {
	d := newTestHandler(b, producing.CoalescerConfig{Replicator: fixture.Replicate(fixture.NewNullStore())}, nil)
	addr, body := startServer(b, d, true, nil).addr, fixture.Batch(0, "x")
	req := fmt.Appendf(nil, "POST /v1/topic/a/messages?partition=0&topicId=%s HTTP/1.1\r\nHost: b\r\nAccept: application/json\r\n"+
		"Content-Type: %s\r\nContent-Length: %d\r\n\r\n%s", fixture.TopicA.ID, typeBatches, len(body), body)
	var left atomic.Int64
	left.Store(int64(b.N))
	b.ReportAllocs()
	b.ResetTimer()
	pumpSame(b, addr, req, &left)
}

// pumpSame sends a request again and again until none is left.
func pumpSame(b *testing.B, addr string, req []byte, left *atomic.Int64) {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		b.Error(err)
		return
	}
	defer func() { _ = nc.Close() }()
	buf := make([]byte, 4096)
	for left.Add(-1) >= 0 {
		if _, err := nc.Write(req); err != nil {
			b.Error(err)
			return
		}
		n, err := nc.Read(buf)
		if err != nil || !bytes.HasPrefix(buf[:n], []byte("HTTP/1.1 200 ")) {
			b.Errorf("answer %q, %v", buf[:n], err)
			return
		}
	}
}
