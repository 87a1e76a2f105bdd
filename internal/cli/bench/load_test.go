//go:build integration

package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func startBroker(t *testing.T) *nodetest.Proxy {
	t.Helper()
	b := nodetest.Start(t)
	b.Create("bench", 3)
	return b.Proxy()
}

func apiClient(t *testing.T, b *nodetest.Proxy) *apiclient.Client {
	t.Helper()
	c, err := apiclient.New(apiclient.Config{Brokers: b.URL})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func config(b *nodetest.Proxy, protocol string) ProduceConfig {
	addr := strings.TrimPrefix(b.URL, "http://")
	if protocol == Binary {
		addr = b.BinaryAddr
	}
	return ProduceConfig{Protocol: protocol, Addrs: []string{addr}, Topic: "bench", Run: "r1", Size: 128, Connections: 3, InFlight: 48, Batch: 1, Records: 600}
}

func produce(t *testing.T, cfg ProduceConfig) (*Report, error) {
	t.Helper()
	p, err := NewProducer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	err = p.Run(t.Context())
	return p.Report(), err
}

func drain(t *testing.T, b *nodetest.Proxy, format string, members int, records int64) *Report {
	t.Helper()
	cfg := ConsumeConfig{Topic: "bench", Group: "g", Format: format, Records: records, Checker: NewChecker("r1"), Servers: []string{b.URL}}
	for range members {
		cfg.Clients = append(cfg.Clients, apiClient(t, b))
	}
	c, err := NewConsumer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c.Report()
}

// What each protocol produces is there exactly once and in order per key, and a group finds it so in both formats.
func TestProduceThenConsume(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for _, protocol := range []string{Library, Binary, HTTP, NDJSON} {
		for name, keys := range map[string]int{"keyed": 40, "without keys": 0} {
			t.Run(protocol+" "+name, func(t *testing.T) {
				b := startBroker(t)
				cfg := config(b, protocol)
				cfg.Keys = keys
				if protocol != HTTP && protocol != Library {
					cfg.Batch = 7
				}
				r, err := produce(t, cfg)
				if err != nil || r.Records != 600 || r.Errors != 0 || r.Bytes != 600*128 || r.Latency == nil || b.Count("bench") != 600 {
					t.Fatalf("%v, report %+v, %d stored", err, r, b.Count("bench"))
				}
				format := map[string]string{Library: Library, Binary: PollBinary, HTTP: PollRecords, NDJSON: PollBinary}[protocol]
				d := drain(t, b, format, 3, 600)
				if !d.Check.OK || d.Records != 600 || d.Bytes != 600*128 || d.Errors != 0 {
					t.Errorf("drained %+v, %+v", d, d.Check)
				}
				if left := b.Group("g").Members; len(left) != 0 {
					t.Errorf("members %v stayed", left)
				}
			})
		}
	}
}

func TestConsumeEndsAtTheEnd(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startBroker(t)
	if _, err := produce(t, config(b, Binary)); err != nil {
		t.Fatal(err)
	}
	for _, format := range []string{PollBinary, Library} {
		b.Do("POST /v1/groups/g/seek", `{"topic":"bench","to":"earliest"}`, nil)
		if d := drain(t, b, format, 2, 0); d.Records != 600 || !d.Check.OK || d.Check.Redelivered != 0 {
			t.Errorf("drained in %s %+v, %+v", format, d, d.Check)
		}
		for p := range 3 {
			if n := b.Committed("g", "bench", p); n != len(b.Stored("bench", p)) {
				t.Errorf("%s: partition %d is committed to %d of %d", format, p, n, len(b.Stored("bench", p)))
			}
		}
	}
}

// Refusals are counted by their text, and the rest of the load goes on.
func TestProduceCountsRefusals(t *testing.T) {
	b := startBroker(t)
	r, err := produce(t, rewriteAcks(t, b, func(n int32, ack []byte) []byte {
		if n%10 != 0 {
			return ack
		}
		const body = "\x02leader not found"
		return append(appendFrameHeader(nil, binary.BigEndian.Uint16(ack[2:]), opError, len(body)), body...)
	}))
	if err != nil || r.Records != 540 || r.Errors != 60 || r.ErrorKinds["code 2: leader not found"] != 60 {
		t.Errorf("%v, report %+v", err, r)
	}
	b.Inject(rejectEveryTenth())
	r, err = produce(t, config(b, HTTP))
	if err != nil || r.Errors != 60 || r.ErrorKinds["status 429: memory budget is used up"] != 60 {
		t.Errorf("%v, report %+v", err, r)
	}
}

// A connection that breaks leaves its records in flight unknown; it is made again and the load goes on.
func TestProduceSurvivesABrokenConnection(t *testing.T) {
	b := startBroker(t)
	r, err := produce(t, rewriteAcks(t, b, func(n int32, ack []byte) []byte {
		if n == 100 {
			return nil
		}
		return ack
	}))
	if err != nil || r.Errors == 0 || r.Errors > 48 || r.Stopped != "" || r.Reconnects != 1 || r.Records+r.Errors != 600 {
		t.Errorf("%v, report %+v", err, r)
	}
	var n atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/messages") && n.Add(1)%200 == 0 {
			panic(http.ErrAbortHandler)
		}
		return false
	})
	r, err = produce(t, config(b, HTTP))
	if err != nil || r.Errors != 3 || r.Reconnects != 3 || r.Records != 597 {
		t.Errorf("%v, report %+v", err, r)
	}
}

// A broker that stays away ends the load, with what was acknowledged.
func TestProduceGivesUpOnABrokerThatIsGone(t *testing.T) {
	b := startBroker(t)
	cfg := config(b, Binary)
	cfg.Rate, cfg.Records = 1000, 10_000
	p, err := NewProducer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	p.patience = 50 * time.Millisecond
	done := make(chan error, 1)
	go func() { done <- p.Run(t.Context()) }()
	nodetest.Await(t, "an acknowledgement", func() bool { return p.Acked() > 0 })
	b.Stop()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if r := p.Report(); r.Records == 0 || !strings.Contains(r.Stopped, "connection refused") || strings.Contains(r.Stopped, "\n") {
		t.Errorf("report %+v", r)
	}
}

func TestProduceWithoutABroker(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	for _, protocol := range []string{Binary, HTTP} {
		_, err := produce(t, ProduceConfig{Protocol: protocol, Addrs: []string{l.Addr().String()}, Topic: "t", Run: "r", Size: 100, Connections: 2, InFlight: 4, Batch: 1, Records: 10})
		if err == nil || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("%s: %v", protocol, err)
		}
	}
}

// An open loop sends at its rate and no faster.
func TestProduceAtARate(t *testing.T) {
	b := startBroker(t)
	cfg := config(b, Binary)
	cfg.Rate, cfg.Records = 2000, 400
	began := time.Now()
	r, err := produce(t, cfg)
	took := time.Since(began)
	if err != nil || r.Records != 400 || took < 190*time.Millisecond {
		t.Errorf("%v, %d records in %s, want 400 in 0.2 s", err, r.Records, took)
	}
}

func TestProduceForADuration(t *testing.T) {
	integration.Test(t)
	b := startBroker(t)
	cfg := config(b, HTTP)
	cfg.Records, cfg.Duration = 0, time.Second // which includes connecting
	r, err := produce(t, cfg)
	if err != nil || r.Records == 0 || r.Errors != 0 || int64(b.Count("bench")) != r.Records {
		t.Errorf("%v, report %+v, %d stored", err, r, b.Count("bench"))
	}
}

func TestEndToEnd(t *testing.T) {
	for _, way := range []struct{ protocol, format string }{{Binary, PollBinary}, {Library, Library}} {
		t.Run(way.protocol, func(t *testing.T) { endToEnd(t, way.protocol, way.format) })
	}
}

func endToEnd(t *testing.T, protocol, format string) {
	b := startBroker(t)
	b.Add("bench", 0, client.Record{Value: []byte("of others")})
	p := config(b, protocol)
	p.Rate, p.Records, p.Keys = 1000, 200, 10
	e, err := NewEndToEnd(p, ConsumeConfig{
		Clients: []*apiclient.Client{apiClient(t, b), apiClient(t, b)}, Servers: []string{b.URL}, Topic: "bench", Group: "g", Format: format,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	r := e.Report()
	if r.Records != 200 || r.Check == nil || !r.Check.OK || r.Latency == nil || r.EndToEnd == nil || e.Received() != 200 || e.Failed() != 0 {
		t.Errorf("report %+v, check %+v", r, r.Check)
	}
	if r.EndToEnd.P50 < r.Latency.P50/2 || r.EndToEnd.Max > 5000 {
		t.Errorf("records arrived after %+v, acknowledged after %+v", r.EndToEnd, r.Latency)
	}
}

// A signal ends a load with what it has done so far.
func TestProduceEndsWithItsContext(t *testing.T) {
	b := startBroker(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg := config(b, Binary)
	cfg.Rate, cfg.Records = 100, 1_000_000
	p, err := NewProducer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for p.Acked() == 0 && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		cancel()
	}()
	if err := p.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if r := p.Report(); r.Records == 0 || r.Records == cfg.Records || r.Errors != 0 {
		t.Errorf("report %+v", r)
	}
}

func TestProduceConfigIsChecked(t *testing.T) {
	good := ProduceConfig{Protocol: HTTP, Addrs: []string{"a"}, Size: 100, Connections: 1, Batch: 1, Records: 1}
	for name, spoil := range map[string]func(*ProduceConfig){
		"protocol":    func(c *ProduceConfig) { c.Protocol = "x" },
		"size":        func(c *ProduceConfig) { c.Size = 10 },
		"addresses":   func(c *ProduceConfig) { c.Addrs = nil },
		"connections": func(c *ProduceConfig) { c.Connections = 0 },
		"amount":      func(c *ProduceConfig) { c.Records = 0 },
	} {
		c := good
		spoil(&c)
		if _, err := NewProducer(c); err == nil {
			t.Errorf("a wrong %s is accepted", name)
		}
	}
}

func TestReportText(t *testing.T) {
	r := &Report{
		Kind: "produce", Protocol: Binary, Topic: "bench", Run: "r1", Size: 1024, Keys: 100000, Connections: 2, InFlight: 1024, Batch: 1,
		Records: 1234567, Bytes: 1 << 30, Errors: 3, ErrorKinds: map[string]int64{"code 2: leader not found": 3},
		Latency: &Latency{P50: 1.234, P99: 12.34, P999: 123.4, Max: 234.5}, CPU: &CPU{ClientPerMillion: 3.5, BrokerPerMillion: 8.25, BrokerPeakBytes: 64 << 20, BrokerDiskBytes: 3 << 20},
		Check: &Verdict{Records: 1, Missing: 2, Examples: []string{"key a: record 1 did not come"}}, Stopped: "interrupted",
	}
	r.rates(10)
	var out bytes.Buffer
	if err := r.WriteText(&out); err != nil {
		t.Fatal(err)
	}
	want := `produce      bench, binary, 1,024 B, 100,000 keys, 2 connections, 1,024 in flight, run r1
records      1,234,567 in 10.00 s
rate         123,457 messages/s, 107.4 MB/s
ack          p50 1.23 ms, p99 12.3 ms, p99.9 123 ms, max 234 ms
errors       3
             3: code 2: leader not found
cpu          client 3.50 s/M, broker 8.25 s/M, peak 64 MiB, 3 MiB read from disk
check        FAILED: 1 records, 2 missing, 0 twice, 0 out of order, 0 offsets skipped, 0 delivered again, 0 of others
             key a: record 1 did not come
stopped      interrupted
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out.String(), want)
	}
}

func TestMeter(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	before := processCPU()
	cpu, peak, err := (&Meter{pids: []int{os.Getpid()}}).spent()
	const rounding = 30 * time.Millisecond // /proc counts user and system time in 10 ms ticks
	if after := processCPU(); err != nil || cpu < before-rounding || cpu > after+rounding || peak < 1<<20 {
		t.Errorf("CPU %v (want %v to %v), peak %d bytes, error %v", cpu, before, after, peak, err)
	}
	if _, err := StartMeter([]int{-1}); err == nil {
		t.Error("a missing process was accepted")
	}
}

// rejectEveryTenth rejects every tenth produce request.
func rejectEveryTenth() nodetest.Fault {
	var n atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/messages") || n.Add(1)%10 != 0 {
			return false
		}
		nodetest.Reject(w, http.StatusTooManyRequests, "memory budget is used up")
		return true
	}
}

// rewriteAcks returns a load that reaches the binary port through a proxy. rewrite returns the
// frame to send in place of the nth acknowledgement, or nil to close the connection.
func rewriteAcks(t *testing.T, b *nodetest.Proxy, rewrite func(n int32, ack []byte) []byte) ProduceConfig {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var acks atomic.Int32
	var tasks sync.WaitGroup
	relay := func(producer net.Conn) {
		defer producer.Close()
		broker, err := net.Dial("tcp", b.BinaryAddr)
		if err != nil {
			t.Error(err)
			return
		}
		tasks.Go(func() {
			defer broker.Close()
			_, _ = io.Copy(broker, producer)
		})
		for {
			frame := make([]byte, frameHeader) // successful responses have no body
			if _, err := io.ReadFull(broker, frame); err != nil {
				return
			}
			if frame[4] == opProduceResponse {
				frame = rewrite(acks.Add(1), frame)
			}
			if _, err := producer.Write(frame); err != nil || frame == nil {
				return
			}
		}
	}
	tasks.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			tasks.Go(func() { relay(conn) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		tasks.Wait()
	})
	cfg := config(b, Binary)
	cfg.Addrs = []string{l.Addr().String()}
	return cfg
}
