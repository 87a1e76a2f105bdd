//go:build integration

package feeds

import (
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

const password = "correct horse battery"

// world is a cluster with two tenants, each of which has a topic and streams.
type world struct {
	*nodetest.Cluster
	t       *testing.T
	rng     *rand.Rand // of the test's goroutine
	api     *nodetest.API
	running sync.WaitGroup

	topics    []*topic
	serial    atomic.Int64  // of the newest record
	writeTurn chan struct{} // a lock that may be held while time passes

	home     atomic.Int32 // the broker that gets most streams
	isolated atomic.Pointer[nodetest.Broker]

	tokens  map[string]string // by user
	streams []*stream
	opened  int

	decodedMu sync.Mutex
	decoded   map[dataKey]*eventData
}

func startWorld(t *testing.T, rng *rand.Rand, brokers int) *world {
	passwordFile := filepath.Join(t.TempDir(), "password")
	w := &world{t: t, rng: rng, writeTurn: make(chan struct{}, 1), tokens: map[string]string{}, decoded: map[dataKey]*eventData{}}
	w.must(os.WriteFile(passwordFile, []byte(password), 0o600))
	w.Cluster = nodetest.StartCluster(t, brokers, "--auth=optional", "--admin-password-file="+passwordFile,
		"--heartbeat-interval=300ms", // heartbeats are most of the cost of idle time
		"--idempotency-window=8s",    // retention and compaction may wait for that long
	)
	t.Cleanup(w.running.Wait)
	w.api = w.API(t)
	w.api.Servers = w.reachableURLs
	w.home.Store(rng.Int32N(int32(brokers)))
	w.delayPeers()

	w.addTenant(&topic{name: "orders"}, `"cleanupPolicy":"delete"`)
	w.addTenant(&topic{name: "profiles", isCompacted: true}, `"cleanupPolicy":"compact,delete","minCompactionLagMs":"1d"`)
	writerRand := w.newRand()
	w.running.Go(func() { w.writeSteadily(writerRand) })
	return w
}

// delayPeers gives the links between brokers different latencies, so that readers of one partition
// are often at different offsets.
func (w *world) delayPeers() {
	for i := range w.Size() {
		w.Slow(i, time.Duration(1+w.rng.IntN(4))*time.Millisecond)
	}
}

// guestOf names a second user who may read a topic, and who sometimes has a quota.
func guestOf(t *topic) string { return t.name + "-guest" }

func (w *world) addTenant(t *topic, config string) {
	t.growTo(3 + w.rng.IntN(2))
	w.topics = append(w.topics, t)
	w.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d,"config":{%s}}`, t.name, len(t.logs), config))
	for _, user := range []string{t.name, guestOf(t)} {
		w.do("PUT /v1/users/"+user, fmt.Sprintf(`{"password":%q}`, password))
		w.do("POST /v1/acls", readACL(user, t))
		w.tokens[user] = w.createToken(user).Secret
	}
}

func readACL(user string, t *topic) string {
	return fmt.Sprintf(`{"acls":[{"principal":"User:%s","resource":"topic","name":%q,"operation":"read"}]}`, user, t.name)
}

type token struct{ ID, Secret string }

func (w *world) createToken(user string) token {
	return nodetest.Decode[token](w.t, w.do("POST /v1/tokens", fmt.Sprintf(`{"user":%q}`, user)))
}

// setQuota limits the bytes per second that the guest reads. 0 removes the limit.
func (w *world) setQuota(t *topic, rate int) {
	w.do("PUT /v1/quotas", fmt.Sprintf(`{"principal":"User:%s","fetchBytesPerSecond":%d}`, guestOf(t), rate))
}

func (w *world) configure(t *topic, config string) {
	w.do("PATCH /v1/topics/"+t.name, `{"config":{`+config+"}}")
}

var asAdmin = []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:"+password))}

// repeat sends a request as the administrator, until it succeeds or fails for good.
func (w *world) repeat(request, body string, header ...string) (nodetest.Response, error) {
	deadline := time.Now().Add(time.Minute)
	for {
		r, err := w.api.Try(request, body, slices.Concat(header, asAdmin)...)
		if r.Status/100 == 2 {
			return r, nil
		}
		isTransient := err != nil || r.Status > http.StatusInternalServerError || r.Status == http.StatusMisdirectedRequest
		if !isTransient || time.Now().After(deadline) || !w.sleep(100*time.Millisecond) {
			return r, fmt.Errorf("%s: status %d, error %v: %s", request, r.Status, err, r.Body)
		}
	}
}

func (w *world) do(request, body string) nodetest.Response {
	w.t.Helper()
	r, err := w.repeat(request, body)
	w.must(err)
	return r
}

func (w *world) kafka(options ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, b := range w.reachable() {
		seeds = append(seeds, b.KafkaAddr)
	}
	defaults := []kgo.Opt{
		kgo.SeedBrokers(seeds...),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
		kgo.DisableClientMetrics(),
	}
	return w.Kafka(append(defaults, options...)...)
}

// reachable returns the brokers to which a load balancer would send requests.
func (w *world) reachable() []*nodetest.Broker {
	return slices.DeleteFunc(w.Running(), func(b *nodetest.Broker) bool {
		return b == w.isolated.Load() || b.Ordinal() >= w.Size()
	})
}

func (w *world) reachableURLs() (urls []string) {
	for _, b := range w.reachable() {
		urls = append(urls, b.URL)
	}
	return urls
}

func (w *world) homeBroker() *nodetest.Broker { return w.Broker(int(w.home.Load())) }

// anyBroker prefers the home broker, so that streams stay crowded.
func (w *world) anyBroker(rng *rand.Rand) *nodetest.Broker {
	brokers := w.reachable()
	if len(brokers) == 0 || rng.IntN(3) > 0 {
		return w.homeBroker()
	}
	return pick(rng, brokers)
}

func (w *world) randomRequest(v view) request {
	return request{
		view:         v,
		filter:       randomFilter(w.rng),
		fromEarliest: w.rng.IntN(4) == 0,
		beatsOften:   w.rng.IntN(2) == 0,
		isHTTP2:      w.rng.IntN(2) == 0,
		token:        w.tokens[v.topic.name],
	}
}

func (w *world) currentEnds(t *topic) offsets {
	defer w.pauseWrites()()
	return t.stableEnds()
}

// open starts a stream at a broker, and does not wait for it.
func (w *world) open(r request, b *nodetest.Broker) *stream {
	w.opened++
	ctx, cancel := context.WithCancel(w.t.Context())
	s := &stream{request: r, w: w, number: w.opened, close: cancel, rng: w.newRand()}
	s.progress = progress{endsBefore: w.currentEnds(r.topic), received: offsets{}, passed: offsets{}}
	w.streams = append(w.streams, s)
	w.running.Go(func() { s.run(ctx, b) })
	return s
}

// closeStreams checks what some streams have received, and closes them.
func (w *world) closeStreams(streams []*stream) {
	defer w.pauseWrites()()
	for _, s := range streams {
		s.close()
		w.checkEvents(s)
	}
	w.streams = slices.DeleteFunc(slices.Clone(w.streams), func(s *stream) bool { return slices.Contains(streams, s) })
}

// streamsWhere returns the streams that meet a condition.
func (w *world) streamsWhere(condition func(*stream) bool) []*stream {
	return slices.DeleteFunc(slices.Clone(w.streams), func(s *stream) bool { return !condition(s) })
}

func (w *world) newRand() *rand.Rand { return rand.New(rand.NewPCG(w.rng.Uint64(), 0)) }

// sleep returns false if the test has ended.
func (w *world) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-w.t.Context().Done():
		return false
	}
}

// await polls until check succeeds. It also ends the test if another goroutine has reported an error.
func (w *world) await(limit time.Duration, check func() error) {
	w.t.Helper()
	for began := time.Now(); ; time.Sleep(max(5*time.Millisecond, time.Since(began)/4)) {
		if w.t.Failed() {
			w.t.FailNow()
		}
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > limit {
			w.t.Fatalf("after %s: %v", limit, err)
		}
	}
}

// report fails the test from any goroutine, unless it has ended.
func (w *world) report(err error) {
	if w.t.Context().Err() == nil {
		w.t.Error(err)
	}
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}
