package producehttp

import (
	"bytes"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// BenchmarkHTTP posts over 64 connections, HTTP/1.1, no pipelining.
func BenchmarkHTTP(b *testing.B) {
	for _, listener := range []string{"nethttp", "fast"} {
		for _, c := range []struct {
			name  string
			size  int
			lines int
			keyed bool
		}{
			{"single/100B/keyed", 100, 1, true},
			{"single/1KiB/keyless", 1 << 10, 1, false},
			{"ndjson100/1KiB/keyless", 1 << 10, 100, false},
		} {
			b.Run(listener+"/"+c.name, func(b *testing.B) { benchmarkHTTP(b, listener == "fast", c.size, c.lines, c.keyed) })
		}
	}
}

func benchmarkHTTP(b *testing.B, fast bool, size, lines int, keyed bool) {
	store := fixture.NewNullStore()
	d := newTestHandler(b, producing.CoalescerConfig{Replicator: fixture.Replicate(store)}, nil)
	addr := startServer(b, d, fast, nil).addr
	values := fixture.Payloads(size)
	const conns = 64
	b.SetBytes(int64(size * lines))
	var left atomic.Int64
	left.Store(int64(b.N))
	fixture.Measure(b, store, b.N*lines, func() {
		var wg sync.WaitGroup
		for i := range conns {
			wg.Go(func() { pumpHTTP(b, addr, values, lines, keyed, &left, i) })
		}
		wg.Wait()
	})
}

// pumpHTTP posts until none is left.
func pumpHTTP(b *testing.B, addr string, values [][]byte, lines int, keyed bool, left *atomic.Int64, seed int) {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		b.Error(err)
		return
	}
	defer func() { _ = nc.Close() }()
	var req []byte
	buf := make([]byte, 4096)
	for i := seed * 7; left.Add(-1) >= 0; i++ {
		req = append(req[:0], "POST /v1/topic/a/messages"...)
		if keyed {
			req = fmt.Appendf(req, "?partitionKey=k%d", i%100000)
		}
		n := lines - 1
		for j := range lines {
			n += len(values[(i+j)%len(values)])
		}
		kind := "json"
		if lines > 1 {
			kind = "x-ndjson"
		}
		req = fmt.Appendf(req, " HTTP/1.1\r\nHost: b\r\nContent-Type: application/%s\r\nContent-Length: %d\r\n\r\n", kind, n)
		for j := range lines {
			if j > 0 {
				req = append(req, '\n')
			}
			req = append(req, values[(i+j)%len(values)]...)
		}
		if _, err := nc.Write(req); err != nil {
			b.Error(err)
			return
		}
		n, err := nc.Read(buf)
		if err != nil || !bytes.HasPrefix(buf[:n], []byte("HTTP/1.1 200 ")) || !bytes.HasSuffix(buf[:n], []byte("OK")) {
			b.Errorf("answer %q, %v", buf[:n], err)
			return
		}
	}
}

func BenchmarkParse(b *testing.B) {
	values := fixture.Payloads(1 << 10)[:100]
	var records []byte
	for i, v := range values {
		records = fmt.Appendf(records, `{"key":"k%d","value":%s,"headers":{"a":"b"},"timestamp":1767225600000}`+"\n", i, v)
	}
	run := func(name string, kind bodyKind, body []byte) {
		b.Run(name, func(b *testing.B) {
			var sink fixture.Sink
			b.SetBytes(int64(len(body)))
			b.ReportAllocs()
			for b.Loop() {
				req := newRequest()
				req.kind, req.body, sink = kind, body, sink[:0]
				if err := req.Decode(&sink, 1<<20); err != nil {
					b.Fatal(err)
				}
				req.free()
			}
		})
	}
	run("ndjson", bodyLines, bytes.Join(values, []byte("\n")))
	run("records+json", bodyRecords, records)
}
