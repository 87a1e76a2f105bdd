//go:build integration

package senders

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	kB = 1000
	mB = 1000 * kB

	defaultBudget     = 64 << 20
	defaultMaxRequest = 16 << 20
	bodyPool          = `skein_pool_used{pool="produce_body_bytes"}`
)

var shrink = flag.Int("shrink", 8, "divide the sizes, rates and memory limits of the framing test and the seeded loads by this")

// framing is a way to send a body, which must not decide whether the body is stored.
type framing struct {
	name      string
	isGzip    bool
	hasLength bool
	isHTTP2   bool
}

var framings = []framing{
	{name: "plain", hasLength: true},
	{name: "gzip", isGzip: true, hasLength: true},
	{name: "chunked"},
	{name: "HTTP2", isHTTP2: true},
	{name: "gzip over HTTP2", isGzip: true, isHTTP2: true},
}

// wave is a number of equal uploads that begin together.
type wave struct {
	senders int
	size    int
	rate    int // of each sender, in bytes per second
	after   time.Duration
}

type load struct {
	name     string
	waves    []wave
	isShared bool // HTTP/2 has one connection, as from a proxy
	route    route
	shrink   int // replaces the flag, unless it is 0
}

// route has a body that is padded with spaces to the size of a wave, so that little is stored.
type route struct{ path, body string }

var (
	messagesRoute = route{"/v1/topic/logs/messages?split=json", `{"n":1}`}
	writesRoute   = route{"/v1/topic/logs/writes", `[{"record":{"value":1}}]`}
)

// The loads fit the default budget, or exceed it for less time than a request may wait.
// The window of an HTTP/2 stream does not shrink, so loads with many streams have their full size.
var loads = []load{
	{name: "shippers", waves: []wave{{senders: 40, size: 900 * kB, rate: 40 * kB}}, shrink: 1},
	{name: "phones", waves: []wave{{senders: 120, size: 200 * kB, rate: 2500}}},
	{name: "proxy", waves: []wave{{senders: 32, size: 900 * kB, rate: 9 * mB}}, isShared: true, shrink: 1},
	{name: "proxy with large bodies", waves: []wave{{senders: 6, size: 3 * mB, rate: 30 * mB}}, isShared: true},
	{name: "fast among slow", waves: []wave{
		{senders: 6, size: 3 * mB, rate: 30 * kB},
		{senders: 4, size: 3 * mB, rate: 30 * mB, after: 40 * time.Second},
	}},
	{name: "more than fit", waves: []wave{{senders: 24, size: 3 * mB, rate: 300 * kB}}},
	{name: "largest bodies", waves: []wave{{senders: 4, size: 16 * mB, rate: 2 * mB}}},
	{name: "writes", waves: []wave{{senders: 40, size: 900 * kB, rate: 90 * kB}}, route: writesRoute, shrink: 1},
}

func TestFramingDoesNotDecideTheOutcome(t *testing.T) {
	integration.Simulation(t)
	testLoads(t, loads)
}

func testLoads(t *testing.T, loads []load) {
	for _, load := range loads {
		if load.route.path == "" {
			load.route = messagesRoute
		}
		load.shrink = cmp.Or(load.shrink, *shrink)
		t.Run(load.name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := startForLoad(t, load)
				for _, framing := range framings {
					testLoad(t, c, load, framing)
				}
			})
		})
	}
}

func startForLoad(t *testing.T, load load) *nodetest.Cluster {
	c := nodetest.StartCluster(t, 1,
		fmt.Sprint("--memory-budget=", defaultBudget/load.shrink),
		fmt.Sprint("--max-request-bytes=", defaultMaxRequest/load.shrink))
	c.Broker(0).Create("logs", 1)
	c.Broker(0).Create("small", 1)
	return c
}

// testLoad requires that every upload is stored at its first attempt, within the memory budget, and
// that small writes do not wait meanwhile.
func testLoad(t *testing.T, c *nodetest.Cluster, load load, framing framing) {
	before := c.Broker(0).Count("logs")
	shared := newTransport(t, c, framing)
	var mu sync.Mutex
	outcomes := map[string]int{}
	var senders sync.WaitGroup
	total := 0
	for _, wave := range load.waves {
		total += wave.senders
		body := framing.encode(load.route.body + strings.Repeat(" ", wave.size/load.shrink))
		for range wave.senders {
			transport := shared
			if !load.isShared {
				transport = newTransport(t, c, framing)
			}
			senders.Go(func() {
				time.Sleep(wave.after)
				outcome := framing.post(transport, c.URL(0)+load.route.path, body, wave.rate/load.shrink)
				mu.Lock()
				defer mu.Unlock()
				outcomes[outcome]++
			})
		}
	}
	done := make(chan struct{})
	go func() {
		senders.Wait()
		close(done)
	}()

	small := framing.encode(strings.Repeat("x", smallBytes))
	probes := newTransport(t, c, framing)
	for isRunning := true; isRunning; {
		began := time.Now()
		outcome := framing.post(probes, c.URL(0)+"/v1/topic/small/messages", small, 100*mB)
		if waited := time.Since(began); outcome != "200 OK" || waited > 500*time.Millisecond {
			t.Errorf("%s: a small write got %s after %s", framing.name, outcome, waited)
		}
		if used := c.Broker(0).Metric(bodyPool); int(used) > defaultBudget/load.shrink {
			t.Errorf("%s: bodies hold %.0f bytes", framing.name, used)
		}
		select {
		case <-done:
			isRunning = false
		case <-time.After(5 * time.Second):
		}
	}
	if want := map[string]int{"200 OK": total}; !maps.Equal(outcomes, want) {
		t.Errorf("%s: outcomes %v, want %v", framing.name, outcomes, want)
	}
	if stored := c.Broker(0).Count("logs") - before; stored != total {
		t.Errorf("%s: %d of %d were stored", framing.name, stored, total)
	}
	if used := c.Broker(0).Metric(bodyPool); used != 0 {
		t.Errorf("%s: bodies still hold %.0f bytes", framing.name, used)
	}
}

func newTransport(t *testing.T, c *nodetest.Cluster, f framing) *http.Transport {
	transport := &http.Transport{DialContext: c.Dial, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP1(!f.isHTTP2)
	transport.Protocols.SetUnencryptedHTTP2(f.isHTTP2)
	if f.isHTTP2 {
		transport.MaxConnsPerHost = 1
	}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

func (f framing) encode(text string) string {
	if f.isGzip {
		return compress(text)
	}
	return text
}

// post sends an encoded body at a rate in bytes per second, and returns the status or the error.
func (f framing) post(transport *http.Transport, url, body string, rate int) string {
	return f.postWith(transport, url, body, rate, func(*http.Request) {})
}

// postWith is post with a function that adds header fields.
func (f framing) postWith(transport *http.Transport, url, body string, rate int, prepare func(*http.Request)) string {
	request, err := http.NewRequest(http.MethodPost, url, &pacedReader{rest: body, rate: rate})
	if err != nil {
		return err.Error()
	}
	if f.hasLength {
		request.ContentLength = int64(len(body))
	}
	if f.isGzip {
		request.Header.Set("Content-Encoding", "gzip")
	}
	prepare(request)
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return fmt.Sprint(response.Status, ": ", err)
	}
	return response.Status
}

// pacedReader yields its text at a steady rate, and at least once a second.
type pacedReader struct {
	rest string
	rate int
}

func (r *pacedReader) Read(p []byte) (int, error) {
	if r.rest == "" {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), r.rate)], r.rest)
	r.rest = r.rest[n:]
	time.Sleep(time.Duration(n) * time.Second / time.Duration(r.rate))
	return n, nil
}
