// Package nodetest runs real brokers inside a test process.
//
// Start runs a single broker in real time. It has its own data directory and ephemeral loopback
// ports, so tests may run in parallel. StartCluster runs any number of brokers in the virtual time
// of a Bubble, on a simulated network.
package nodetest

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/node"
	"github.com/spf13/pflag"
)

// timeout bounds every wait, so that a hung broker fails its test.
const timeout = 30 * time.Second

// Broker is a running broker. Its methods fail the test that started it on any error, so call them
// from that test's goroutine.
type Broker struct {
	node.Endpoints
	URL string // of the client listener

	t        testing.TB
	dial     func(ctx context.Context, network, addr string) (net.Conn, error) // nil selects TCP
	cancel   context.CancelFunc
	stopping <-chan struct{}
	stopped  chan struct{}
	killed   atomic.Bool
	log      logBuffer
}

// Start runs a broker until the test ends, and returns once it is ready. The flags are those of
// "broker serve". The environment is ignored, auth is off, and writes are acknowledged before fsync.
func Start(t testing.TB, flags ...string) *Broker {
	t.Helper()
	return StartWithStore(t, nil, flags...)
}

// StartWithStore is like Start, but a non-nil store replaces the one that --archive-url names.
func StartWithStore(t testing.TB, store objectstore.Store, flags ...string) *Broker {
	t.Helper()
	b := &Broker{t: t}
	b.launch(node.Config{ObjectStore: store, ReserveFS: hostFS{}}, append([]string{
		"--brokers=127.0.0.1", "--ordinal=0", "--data-dir=" + t.TempDir(),
		"--client-port=0", "--producer-port=0", "--consumer-port=0", "--metrics-port=0",
		"--producer-binary-port=0", "--gossip-port=0", "--gossip-data-port=0", "--kafka-port=0",
	}, flags...))
	t.Cleanup(func() {
		b.Stop()
		b.CheckNoPanic(t)
		_, _ = io.WriteString(t.Output(), b.log.String())
	})
	Await(t, "the broker to be ready", b.isReady)
	return b
}

// launch starts the broker, and returns once its ports are bound.
func (b *Broker) launch(cfg node.Config, flags []string) {
	b.t.Helper()
	set := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	conf.RegisterFlags(set)
	b.must(set.Parse(append([]string{"--auth=off", "--flush=interval", "--reserve-bytes=1MiB"}, flags...)))
	settings, err := conf.Load(set, func(string) (string, bool) { return "", false })
	b.must(err)

	opened := make(chan node.Endpoints, 1)
	cfg.Settings = settings
	cfg.Version = "test"
	var log io.Writer = &b.log
	if cfg.LogOutput != nil {
		log = io.MultiWriter(log, cfg.LogOutput)
	}
	cfg.Logger = zerolog.New(log).Level(zerolog.WarnLevel).With().Timestamp().Logger()
	cfg.Opened = func(e node.Endpoints) { opened <- e }

	ctx, cancel := context.WithCancel(context.Background())
	b.cancel = cancel
	b.stopping = ctx.Done()
	b.stopped = make(chan struct{})
	go func() {
		defer close(b.stopped)
		defer cancel()
		if err := node.Run(ctx, cfg); err != nil {
			b.t.Errorf("run broker %d: %v", settings.Ordinal, err)
		}
	}()
	select {
	case b.Endpoints = <-opened:
	case <-b.stopped:
		b.t.FailNow()
	}
	b.URL = "http://" + b.ClientAddr
}

func (b *Broker) isReady() bool {
	status, _ := b.send(http.MethodGet, b.URL+"/healthz/ready", "")
	return status == http.StatusOK
}

// Running reports whether the broker has neither exited nor been told to stop.
func (b *Broker) Running() bool {
	select {
	case <-b.stopping:
		return false
	default:
		return !b.killed.Load()
	}
}

// Stop shuts the broker down and waits for it. Any goroutine may call it, any number of times.
func (b *Broker) Stop() {
	b.cancel()
	<-b.stopped
}

// Do sends a request such as "GET /v1/topics", which must succeed, with an optional JSON body. It
// decodes the response into out unless out is nil.
func (b *Broker) Do(request, body string, out any) {
	b.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	status, response := b.send(method, b.URL+path, body)
	if status/100 != 2 {
		b.t.Fatalf("%s: %d %s: %s", request, status, http.StatusText(status), response)
	}
	if out != nil {
		b.must(json.Unmarshal(response, out))
	}
}

// send makes one request on a connection that is closed afterwards.
func (b *Broker) send(method, target, body string) (status int, response []byte) {
	b.t.Helper()
	req, err := http.NewRequest(method, target, strings.NewReader(body))
	b.must(err)
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: b.dial, DisableKeepAlives: true}}
	resp, err := client.Do(req)
	b.must(err)
	defer resp.Body.Close()
	response, err = io.ReadAll(resp.Body)
	b.must(err)
	return resp.StatusCode, response
}

func (b *Broker) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// Await polls until cond returns true, and fails the test if it never does.
func Await(t testing.TB, description string, cond func() bool) {
	t.Helper()
	AwaitWithin(t, timeout, description, cond)
}

// AwaitWithin is like Await with another time limit. It polls less often as the wait grows, because
// in virtual time the polls are most of the cost.
func AwaitWithin(t testing.TB, limit time.Duration, description string, cond func() bool) {
	t.Helper()
	began := time.Now()
	for !cond() {
		waited := time.Since(began)
		if waited > limit {
			t.Fatalf("timed out waiting for %s", description)
		}
		time.Sleep(max(2*time.Millisecond, waited/50))
	}
}
