//go:build faults

package crashes

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// readerLoad is a burst of readers that all start at the beginning of a backlog of about 6 MB.
type readerLoad struct {
	name    string
	brokers int
	request string // method and target; {i} is the number of the reader
	size    int    // of a record
	escaped bool   // records compress to nothing and expand sixfold in JSON
	stalled bool   // readers never read the body
}

// BenchmarkReaderMemory reports the peak RSS of brokers with the Helm chart's memory limit while 600
// readers catch up at once. With three brokers, the readers use one that must proxy.
//
//	go test -tags faults -run '^$' -bench ReaderMemory -benchtime 1x ./test/faults/crashes
func BenchmarkReaderMemory(b *testing.B) {
	const (
		poll   = "POST /v1/consumer/poll?consumerId=c{i}&ack=none"
		read   = "GET /v1/topic/t/partitions/0/records?offset=0"
		stream = "GET /v1/topic/t/stream?from=earliest"
	)
	for _, load := range []readerLoad{
		{name: "polls-1kB", brokers: 1, request: poll, size: 1000},
		{name: "reads-900kB", brokers: 1, request: read, size: 900_000},
		{name: "streams-900kB", brokers: 1, request: stream, size: 900_000},
		{name: "escaped-900kB", brokers: 1, request: read, size: 900_000, escaped: true},
		{name: "stalled-900kB", brokers: 1, request: read, size: 900_000, escaped: true, stalled: true},
		{name: "proxied-900kB", brokers: 3, request: poll, size: 900_000},
	} {
		b.Run(load.name, load.run)
	}
}

func (l readerLoad) run(b *testing.B) {
	const readers = 600
	c := harness.StartCluster(b, harness.ClusterOptions{Size: l.brokers, Env: chartMemory})
	broker := c.Broker(l.brokers - 1) // broker 0 leads the only partition
	l.fill(b, broker)
	if strings.Contains(l.request, "consumerId") {
		for i := range readers {
			broker.Register(b, fmt.Sprint("c", i), fmt.Sprint("g", i), "t")
		}
	}
	var served, deferred atomic.Int64
	for b.Loop() {
		ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
		var wg sync.WaitGroup
		for i := range readers {
			wg.Go(func() {
				switch status, err := l.read(ctx, broker, i); {
				case err == nil && status == http.StatusOK:
					served.Add(1)
				case status == http.StatusTooManyRequests, status == http.StatusNoContent:
					deferred.Add(1)
				}
			})
		}
		wg.Wait()
		cancel()
	}
	if served.Load() == 0 {
		b.Fatal("no reader was served")
	}
	var peak int64
	for _, broker := range c.Live() {
		peak = max(peak, broker.PeakRSS(b))
	}
	b.ReportMetric(float64(peak)/mib, "peak-RSS-MiB")
	b.ReportMetric(float64(served.Load())/float64(b.N), "served/op")
	b.ReportMetric(float64(deferred.Load())/float64(b.N), "retry-later/op")
	b.ReportMetric(readers-float64(served.Load()+deferred.Load())/float64(b.N), "failed/op")
}

func (l readerLoad) fill(b *testing.B, broker *harness.Broker) {
	broker.CreateTopic(b, "t", 1, "")
	rng := rand.New(rand.NewPCG(1, 2))
	for range 7 {
		body, contentType := make([]byte, 900_000), "application/octet-stream"
		if !l.escaped {
			contentType = "application/x-ndjson"
			for i := range body {
				body[i] = byte('a' + rng.IntN(26))
			}
			for at := 0; at < len(body); at += l.size {
				body[at] = '"'
				copy(body[at+l.size-2:], "\"\n")
			}
		}
		broker.Must(b, http.StatusOK, "POST", harness.AdminPort, "/v1/topic/t/messages", string(body), "Content-Type", contentType)
	}
}

// read sends the request of reader i. Of a stream, it reads as much as one record.
func (l readerLoad) read(ctx context.Context, broker *harness.Broker, i int) (status int, _ error) {
	method, target, _ := strings.Cut(strings.ReplaceAll(l.request, "{i}", fmt.Sprint(i)), " ")
	req, err := http.NewRequestWithContext(ctx, method, broker.URL(harness.AdminPort, target), nil)
	if err != nil {
		return 0, err
	}
	req.Header.Set("Accept", "*/*")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	if l.stalled {
		return resp.StatusCode, nil // ctx closes the connection
	}
	defer resp.Body.Close()
	size := resp.ContentLength
	if size < 0 {
		size = int64(l.size)
	}
	_, err = io.CopyN(io.Discard, resp.Body, size)
	return resp.StatusCode, err
}
