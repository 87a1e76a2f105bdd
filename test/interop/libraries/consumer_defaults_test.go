//go:build cluster

package libraries

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const (
	customers = 40 // each is a key, and gets one order at a time

	// catchUpLimit exceeds the 45 seconds for which a crashed consumer in Go keeps its partitions.
	catchUpLimit = 2 * time.Minute
)

// TestConsumersWithDefaults runs consumers that set only their group and topic, on a topic without
// options. Each must handle every record, and none before the earlier records of its key.
//
// A consumer hands each record to a service of the test. The service can keep that call waiting, so
// every fault finds the consumer with records that it has fetched and not finished.
func TestConsumersWithDefaults(t *testing.T) {
	harness.Need(t, "curl")
	p := newProject(t, harness.Root())
	for language, command := range map[string][]string{
		"curl":       {"sh", "-c", curlConsumer(t)},
		"Go":         p.programCommand(t, "defaults/consumer.go", unreleased),
		"Python":     p.programCommand(t, "defaults/consumer.py", unreleased),
		"TypeScript": p.programCommand(t, "defaults/consumer.js", unreleased),
	} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			s := startShop(t)
			env := []string{"SKEIN_URL=" + s.gateway.url, "SERVICE_URL=" + s.service.url}
			start := func() worker { return p.start(t, slices.Concat(env, command, []string{language})...) }

			s.placeOrders()
			s.placeOrders()
			consumer := start()
			defer func() { consumer.signalGroup(t, syscall.SIGKILL) }() // with a shell's children
			s.wantEveryOrder("the start of a new group")

			s.duringACall(func() { s.service.failNext.Store(true) })
			s.wantEveryOrder("a failed call")

			s.duringACall(func() {
				consumer.signalGroup(t, syscall.SIGKILL)
				<-consumer.Done()
				s.awaitWaitingCalls(0)
			})
			consumer = start()
			s.wantEveryOrder("a crash")

			s.gateway.dropNext.Store(true)
			s.placeOrders()
			s.wantEveryOrder("a dropped response")
			if s.gateway.dropNext.Load() {
				t.Fatal("no response was dropped")
			}

			s.duringACall(func() {
				s.admin.Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/topics/orders", `{"partitions":48}`)
			})
			s.wantEveryOrder("added partitions")

			s.duringACall(func() {
				s.cluster.Kill(0)
				s.cluster.WaitServing(t, timeout)
			})
			s.wantEveryOrder("a failover")
		})
	}
}

var curlConsumerBlock = regexp.MustCompile("(?s)<!-- consumer: (.*?) -->\n```sh\n(.*?)```")

// curlConsumer returns the guide's loop. That exits when a call fails, so an outer loop restarts it.
func curlConsumer(t *testing.T) string {
	page, err := os.ReadFile(filepath.Join(harness.Root(), "docs/streams/without-a-library.md"))
	check(t, err)
	block := curlConsumerBlock.FindStringSubmatch(string(page))
	if block == nil {
		t.Fatal("the guide has no consumer")
	}
	processing, loop := block[1], block[2]
	loop = strings.Replace(loop, processing, `curl -fsS --data-binary @batch.json "$SERVICE_URL"`, 1)
	loop = strings.Replace(loop, "http://127.0.0.1:9250", "$SKEIN_URL", 1)
	return fmt.Sprintf("cd %q; until (\n%s); do :; done", t.TempDir(), loop)
}

// A shop is the surroundings of one consumer.
type shop struct {
	*testing.T
	cluster *harness.Cluster
	admin   *harness.Broker // is never killed
	gateway *lossyGateway
	service *orderService
	placed  int // orders of each customer
}

func startShop(t *testing.T) *shop {
	cluster := harness.StartCluster(t, harness.ClusterOptions{})
	s := &shop{T: t, cluster: cluster, admin: cluster.Broker(1), gateway: startLossyGateway(t, cluster), service: startOrderService(t)}
	s.admin.Must(t, http.StatusCreated, "POST", harness.AdminPort, "/v1/topics", `{"name":"orders"}`)
	return s
}

// placeOrders produces the next order of each customer.
func (s *shop) placeOrders() {
	s.placed++
	for customer := range customers {
		path := fmt.Sprint("/v1/topic/orders/messages?partitionKey=customer-", customer)
		value := fmt.Sprintf("order-%d-of-%d", s.placed, customer)
		harness.Eventually(s, timeout, value+" is stored", func() bool {
			response, err := s.admin.Do("POST", harness.AdminPort, path, []byte(value), "Idempotency-Key", value)
			return err == nil && response.Status == http.StatusOK
		})
	}
}

// duringACall runs fault while the consumer waits for the service. Every key gets orders before and after it.
func (s *shop) duringACall(fault func()) {
	resume := s.service.pause()
	defer resume()
	for range 3 {
		s.placeOrders()
	}
	s.awaitWaitingCalls(1)
	fault()
	s.placeOrders()
}

func (s *shop) awaitWaitingCalls(n int32) {
	harness.Eventually(s, catchUpLimit, fmt.Sprint(n, " calls are waiting"), func() bool { return s.service.waiting.Load() == n })
}

func (s *shop) wantEveryOrder(event string) {
	s.Helper()
	harness.Eventually(s, catchUpLimit, "every order is handled after "+event, func() bool {
		latest, early := s.service.progress()
		if len(early) > 0 {
			s.Fatalf("after %s, these were handled before an earlier order of their customer: %v", event, early)
		}
		return slices.Min(latest[:]) == s.placed
	})
}

// An orderService accepts the orders that it finds in the body of a request.
type orderService struct {
	url      string
	failNext atomic.Bool
	waiting  atomic.Int32 // calls

	mu      sync.Mutex
	resumed chan struct{}  // closed unless the service is paused
	latest  [customers]int // order of each customer
	early   []string       // orders that came before their predecessor
}

var orderValue = regexp.MustCompile(`order-(\d+)-of-(\d+)`)

func startOrderService(t *testing.T) *orderService {
	s := &orderService{resumed: make(chan struct{})}
	close(s.resumed)
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func (s *orderService) pause() (resume func()) {
	resumed := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumed = resumed
	return func() { close(resumed) }
}

func (s *orderService) progress() (latest [customers]int, early []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest, slices.Clone(s.early)
}

func (s *orderService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || !s.awaitResume(r) {
		return // the consumer has crashed
	}
	if s.failNext.Swap(false) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, match := range orderValue.FindAllStringSubmatch(string(body), -1) {
		order, _ := strconv.Atoi(match[1]) // both are digits
		customer, _ := strconv.Atoi(match[2])
		if order > s.latest[customer]+1 {
			s.early = append(s.early, match[0])
		}
		s.latest[customer] = max(s.latest[customer], order)
	}
}

// awaitResume reports false if the caller went away first.
func (s *orderService) awaitResume(r *http.Request) bool {
	s.mu.Lock()
	resumed := s.resumed
	s.mu.Unlock()
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	select {
	case <-resumed:
		return true
	case <-r.Context().Done():
		return false
	}
}

// A lossyGateway spreads requests over the live brokers. A request that uses it as an HTTP proxy goes to
// the broker that it names.
type lossyGateway struct {
	url      string
	dropNext atomic.Bool // cut off the next poll response that has records
}

func startLossyGateway(t *testing.T, cluster *harness.Cluster) *lossyGateway {
	g := &lossyGateway{}
	var requests atomic.Int64
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.Header.Del("Accept-Encoding") // lossyBody looks for plain text
			if slices.Contains(cluster.Hosts, r.In.URL.Hostname()) {
				return
			}
			live := cluster.Live()
			broker := live[int(requests.Add(1))%len(live)]
			r.SetURL(&url.URL{Scheme: "http", Host: broker.Addr(harness.AdminPort)})
		},
		ModifyResponse: func(response *http.Response) error {
			if response.Request.URL.Path == "/v1/consumer/poll" && response.StatusCode == http.StatusOK {
				response.Body = lossyBody{response.Body, g}
			}
			return nil
		},
		FlushInterval: -1,
		ErrorLog:      log.New(io.Discard, "", 0),
	})
	t.Cleanup(server.Close)
	g.url = server.URL
	return g
}

// A lossyBody fails when records arrive, because one response can bring several deliveries over time.
type lossyBody struct {
	io.ReadCloser
	gateway *lossyGateway
}

func (b lossyBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	hasRecords := bytes.Contains(p[:n], []byte("orders")) // every encoding names the topic
	if hasRecords && b.gateway.dropNext.Swap(false) {
		return 0, errors.New("dropped")
	}
	return n, err
}
