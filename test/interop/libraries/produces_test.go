//go:build cluster

package libraries

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func isSoak() bool { return os.Getenv("SKEIN_SOAK") == "1" }

// testProduces has each library make concurrent single calls, while responses are lost and the broker
// that serves them is killed. Every hundredth call is invalid.
func (p *project) testProduces(t *testing.T) {
	calls := 1000
	if isSoak() {
		calls = 10_000
	}
	const partitions = 6
	c := harness.StartCluster(t, harness.ClusterOptions{})
	for topic, program := range map[string][]string{
		"python":     {"python3", "produces.py"},
		"asyncio":    {"ASYNC=1", "python3", "produces.py"},
		"typescript": {"node", "produces.js"},
	} {
		c.WaitWhole(t, timeout)
		c.Broker(0).CreateTopic(t, topic, partitions, "")
		faults := &produceFaults{cluster: c, killAt: int64(calls / 2), killed: make(chan int, 1)}
		out := p.run(t, append(program, faults.start(t), topic, fmt.Sprint(calls))...)
		c.Start(t, <-faults.killed)
		c.WaitServing(t, timeout)

		returned := map[string]bool{}
		for line := range strings.Lines(out) {
			returned[line] = true
		}
		stored := 0
		for partition, records := range c.Broker(0).ReadAll(t, topic, partitions) {
			for _, r := range records {
				stored++
				if !returned[fmt.Sprintf("%s %d %d\n", r.Value, partition, r.Offset)] {
					t.Fatalf("%s: call %s did not return %d@%d, where its record is", topic, r.Value, partition, r.Offset)
				}
			}
		}
		if want := calls - calls/100; stored != want {
			t.Errorf("%s: %d records are stored, want %d", topic, stored, want)
		}
		if faults.shared.Load() < int64(calls/2) {
			t.Errorf("%s: only %d records shared a request", topic, faults.shared.Load())
		}
	}
}

// produceFaults is a proxy for each broker.
type produceFaults struct {
	cluster *harness.Cluster
	killAt  int64 // records
	kill    sync.Once
	killed  chan int

	requests, records, shared atomic.Int64
}

func (f *produceFaults) start(t *testing.T) (urls string) {
	var all []string
	for i := range f.cluster.Size() {
		proxy := proxyTo(f.cluster.Broker(i))
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f.serve(w, r, i, proxy) }))
		t.Cleanup(server.Close)
		all = append(all, server.URL)
	}
	return strings.Join(all, ",")
}

func (f *produceFaults) serve(w http.ResponseWriter, r *http.Request, ordinal int, proxy http.Handler) {
	body, _ := io.ReadAll(r.Body) // the broker rejects an incomplete one
	r.Body = io.NopCloser(bytes.NewReader(body))
	records := int64(bytes.Count(body, []byte(`"value"`)))
	if records > 1 {
		f.shared.Add(records)
	}
	if f.records.Add(records) >= f.killAt {
		f.kill.Do(func() {
			f.cluster.Kill(ordinal)
			f.killed <- ordinal
		})
	}
	switch f.requests.Add(1) % 10 {
	case 2:
		proxy.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	case 7: // makes a lone call fail, so that the program repeats it with the key from the error
		if records == 1 {
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			fmt.Fprint(w, "garbled")
			return
		}
	}
	proxy.ServeHTTP(w, r)
}
