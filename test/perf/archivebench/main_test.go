//go:build cluster

package archivebench

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	mib         = 1 << 20
	recordBytes = 1 << 10
	timeout     = 5 * time.Minute
)

func TestMain(m *testing.M) { harness.Main(m) }

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// proxy is a store behind a proxy that delays and counts its requests.
type proxy struct {
	latency atomic.Int64 // a time.Duration

	mu       sync.Mutex
	requests map[string]int // by operation and first element of the key, as in "LIST topics"
}

// storeEnv returns the settings for a prefix of the store.
func storeEnv(store *storetest.SeaweedFS, prefix string) map[string]string {
	env := map[string]string{}
	for _, setting := range store.Env(prefix) {
		name, value, _ := strings.Cut(setting, "=")
		env[name] = value
	}
	return env
}

// startProxy also returns the settings for a new store behind it.
func startProxy(b *testing.B) (*proxy, map[string]string) {
	const prefix = "proxied"
	store, p := storetest.StartSeaweedFS(b), &proxy{requests: map[string]int{}}
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: store.Addr})
	forward.Transport = &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		operation, key := r.Method, r.URL.Path
		if r.URL.Query().Has("prefix") {
			operation, key = "LIST", r.URL.Query().Get("prefix")
		}
		_, key, _ = strings.Cut(key, prefix+"/")
		kind, _, _ := strings.Cut(key, "/")
		p.mu.Lock()
		p.requests[operation+" "+kind]++
		p.mu.Unlock()
		time.Sleep(time.Duration(p.latency.Load()))
		forward.ServeHTTP(w, r)
	}))
	b.Cleanup(server.Close)
	env := storeEnv(store, prefix)
	env["SKEIN_ARCHIVE_ENDPOINT"] = server.URL
	return p, env
}

func (p *proxy) counts() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.requests)
}

// cluster is three brokers with the chart's memory limit, from which they size their budgets.
type cluster struct {
	*harness.Cluster
	b *testing.B
}

func startCluster(b *testing.B, settings ...map[string]string) cluster {
	env := map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort), "GOMEMLIMIT": "410MiB"}
	for _, s := range settings {
		maps.Copy(env, s)
	}
	return cluster{harness.StartCluster(b, harness.ClusterOptions{Env: env}), b}
}

func (c cluster) client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.Hosts...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	must(c.b, err)
	c.b.Cleanup(client.Close)
	return client
}

// metric sums a metric over the brokers.
func (c cluster) metric(name string) (sum float64) {
	for _, broker := range c.Live() {
		sum += broker.Metric(c.b, name)
	}
	return sum
}

// await polls seldom, because a scrape costs the brokers CPU time.
func (c cluster) await(what string, ok func() bool) {
	c.b.Helper()
	for deadline := time.Now().Add(timeout); !ok(); time.Sleep(500 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.b.Fatalf("not within %s: %s", timeout, what)
		}
	}
}

// produce writes incompressible records to the partitions in turn, at a number of records per second
// or, if that is 0, as fast as it can.
func (c cluster) produce(client *kgo.Client, topic string, partitions, records, rate int) {
	noise := make([]byte, 4*mib)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	var result kgo.FirstErrPromise
	began := time.Now()
	for i := range records {
		if rate > 0 && i%10 == 0 {
			time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(rate))))
		}
		value := noise[rand.IntN(len(noise)-recordBytes):][:recordBytes]
		client.Produce(c.b.Context(), &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: value}, result.Promise())
	}
	must(c.b, result.Err())
}
