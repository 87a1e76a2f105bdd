//go:build faults

package crashes

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/test/harness"
)

// BenchmarkProduceMemory sends requests that expand far beyond their size to three brokers with the
// chart's memory target. It reports the highest peak RSS, which must fit the chart's 512 MiB, and
// how many requests had each outcome.
//
//	go test -tags faults -run '^$' -bench ProduceMemory -benchtime 1x ./test/faults/crashes
func BenchmarkProduceMemory(b *testing.B) {
	const (
		ndjson  = "Content-Type: application/x-ndjson"
		records = "Content-Type: application/vnd.skein.records+json"
		frames  = "Content-Type: application/vnd.polar.producer.frames"
		batches = "Content-Type: application/vnd.skein.recordbatch"
		message = "\x00\x00\x00\x011"
	)
	repeat := func(s string, n int) []byte { return bytes.Repeat([]byte(s), n) }
	control, million, ones := randomLines(16_000, 1000), randomLines(1_000_000, 15), repeat("1\n", 8_388_600)
	header := "Skein-Header: h=" + strings.Repeat("x", 30_000)

	var gzipped, zstded bytes.Buffer
	z, _ := zstd.NewWriter(&zstded)
	for _, w := range []io.WriteCloser{gzip.NewWriter(&gzipped), z} {
		_, _ = w.Write(ones)
		_ = w.Close()
	}
	var keyed []byte
	for i := range 600_000 {
		keyed = fmt.Appendf(keyed, `{"key":"%d","value":1}`+"\n", i)
	}
	batch := func(megabytes int) []byte {
		var builder recordbatch.Builder
		builder.Reset(0)
		for range megabytes {
			builder.Append(&recordbatch.Record{Value: make([]byte, 1e6)})
		}
		return builder.Seal(nil)
	}

	for _, load := range []struct {
		name    string
		clients int
		send    produceLoad
	}{
		{"16k-lines-of-1kB", 1, httpLoad("", control, ndjson)},
		{"16k-lines-of-1kB", 16, httpLoad("", control, ndjson)},
		{"1M-lines", 1, httpLoad("", million, ndjson)},
		{"1M-lines", 4, httpLoad("", million, ndjson)},
		{"1M-lines-receipts", 4, httpLoad("", million, ndjson, "Accept: application/json")},
		{"600k-lines-idempotent", 4, httpLoad("?partition=10", million[:600_000*16], ndjson, "Idempotency-Key: k")},
		{"8M-lines-gzip", 1, httpLoad("", gzipped.Bytes(), ndjson, "Content-Encoding: gzip")},
		{"8M-lines-zstd", 64, httpLoad("", zstded.Bytes(), ndjson, "Content-Encoding: zstd")},
		{"50k-lines-30kB-header", 1, httpLoad("", ones[:100_000], ndjson, header)},
		{"4k-lines-30kB-header", 16, httpLoad("", ones[:8000], ndjson, header)},
		{"3M-frames", 4, httpLoad("", repeat(message, 3_000_000), frames)},
		{"600k-keyed-records", 4, httpLoad("", keyed, records)},
		{"16MB-batch", 64, httpLoad("?partition=0", batch(16), batches)},
		{"60MB-batch", 64, httpLoad("?partition=0", batch(60), batches)},
		{"1M-binary-messages", 8, binaryLoad(repeat(message, 1_000_000))},
		{"3M-binary-messages", 4, binaryLoad(repeat(message, 3_000_000))},
	} {
		b.Run(fmt.Sprintf("%s/clients=%d", load.name, load.clients), func(b *testing.B) {
			c := harness.StartCluster(b, harness.ClusterOptions{Env: chartMemory})
			c.Broker(0).CreateTopic(b, "t", 12, "")
			counts := map[string]float64{}
			for b.Loop() {
				outcomes := make(chan string)
				for range load.clients {
					go func() { outcomes <- load.send(c.Broker(0)) }()
				}
				for range load.clients {
					counts[<-outcomes]++
				}
			}
			for outcome, n := range counts {
				b.ReportMetric(n, outcome)
			}
			var peak int64
			for _, broker := range c.Live() {
				peak = max(peak, broker.PeakRSS(b))
			}
			b.ReportMetric(float64(peak)/mib, "peak-RSS-MiB")
		})
	}
}

// produceLoad sends one request to topic "t" and names the outcome.
type produceLoad func(*harness.Broker) string

// disconnected is also what a client can see when a broker rejects a body that is still being sent.
const disconnected = "disconnected"

// randomLines returns n lines, each a JSON string of size bytes.
func randomLines(n, size int) (lines []byte) {
	r := rand.New(rand.NewPCG(1, 1))
	for range n {
		lines = append(lines, '"')
		for range size - 2 {
			lines = append(lines, 'a'+byte(r.IntN(26)))
		}
		lines = append(lines, '"', '\n')
	}
	return lines
}

func httpLoad(query string, body []byte, headers ...string) produceLoad {
	return func(broker *harness.Broker) string {
		req, _ := http.NewRequest("POST", broker.URL(harness.ProducePort, "/v1/topic/t/messages"+query), bytes.NewReader(body))
		for _, h := range headers {
			name, value, _ := strings.Cut(h, ": ")
			req.Header.Set(name, value)
		}
		resp, err := (&http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
		if err != nil {
			return disconnected
		}
		defer resp.Body.Close()
		if _, err := io.Copy(io.Discard, resp.Body); err != nil {
			return disconnected
		}
		return fmt.Sprint("status-", resp.StatusCode)
	}
}

// binaryLoad sends STARTUP and one PRODUCE frame (docs/internals/wire.md).
func binaryLoad(messages []byte) produceLoad {
	const startup, produce, produced, headerSize = 1, 4, 5, 13
	frame := func(op byte, body []byte) []byte {
		head := binary.BigEndian.AppendUint32([]byte{1, 0, 0, 0, op}, uint32(len(body)))
		return append(binary.BigEndian.AppendUint32(head, crc32.ChecksumIEEE(head)), body...)
	}
	request := append(frame(startup, nil), frame(produce, append([]byte("\x01k\x01t"), messages...))...)
	return func(broker *harness.Broker) string {
		conn, err := net.Dial("tcp", broker.Addr(harness.BinaryPort))
		if err != nil {
			return disconnected
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		_, _ = conn.Write(request) // a failure shows in the read
		var responses [2 * headerSize]byte
		if _, err := io.ReadFull(conn, responses[:]); err != nil {
			return disconnected
		}
		if responses[headerSize+4] != produced {
			return "rejected"
		}
		return "written"
	}
}
