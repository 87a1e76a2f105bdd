//go:build integration

package senders

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the seeded loads")
	seedCount = flag.Uint64("seeds", 4, "how many seeded loads run with each memory budget")
)

// maxDelay is how much longer than its sender an upload may take.
const maxDelay = 2 * time.Second

var (
	transactionRoute = route{"/v1/transactions", `{"topic":"logs","value":1}`}
	sqsRoute         = route{"/", `{"QueueUrl":"jobs","Entries":[{"Id":"1","MessageBody":"1"}]}`}
)

var bodyPools = []string{"produce_body_bytes", "request_body_bytes", "arriving_body_bytes", "spooled_body_bytes"}

// seededWave is a wave with everything that a seed chooses for it.
type seededWave struct {
	wave
	route    route
	framing  framing
	isShared bool // HTTP/2 has one connection, as from a proxy
	account  account
}

func (w seededWave) String() string {
	return fmt.Sprintf("%d x %d bytes at %d/s to %s after %s, %s, shared %t",
		w.senders, w.size, w.rate, w.route.path, w.after, w.framing.name, w.isShared)
}

// newWave returns 15% to 150% of the budget, in bodies of 0.1 to 16 MB that take 0.2 to 40 s. The
// budget and the sizes are divided by the flag shrink.
func newWave(random *rand.Rand, budget int, accounts []account) seededWave {
	logUniform := func(from, to float64) float64 { return from * math.Pow(to/from, random.Float64()) }
	routes := []route{messagesRoute, messagesRoute, writesRoute, transactionRoute, sqsRoute}
	w := seededWave{
		route:   routes[random.IntN(len(routes))],
		framing: framings[random.IntN(len(framings))],
		account: accounts[random.IntN(len(accounts))],
	}
	w.isShared = w.framing.isHTTP2 && random.IntN(2) == 0
	largest := 16.0 * mB
	if w.route == sqsRoute {
		largest = 1 * mB
		w.framing.isGzip = false
	}
	w.size = int(logUniform(100*kB, largest)) / *shrink
	total := int(logUniform(0.15, 1.5) * float64(budget / *shrink))
	w.senders = min(max(total/w.size, 1), 90) // a new HTTP/2 connection has 100 streams
	w.rate = int(float64(w.size) / logUniform(0.2, 40))
	w.after = time.Duration(random.IntN(10_000)) * time.Millisecond
	return w
}

// authorize adds the header fields of the wave's route and account.
func (w seededWave) authorize(request *http.Request, body string) {
	switch {
	case w.route == sqsRoute:
		request.Header.Set("Content-Type", "application/x-amz-json-1.0")
		request.Header.Set("X-Amz-Target", "AmazonSQS.SendMessageBatch")
		if w.account.key != nil {
			w.account.key.Sign(request, []byte(body), time.Now())
		}
	case w.account.token != "":
		request.Header.Set("Authorization", "Bearer "+w.account.token)
	}
}

// Loads with even seeds have three principals, and the others have no authentication.
func TestSeededLoadsAreStoredAtTheirSendersPace(t *testing.T) {
	integration.Simulation(t)
	for _, budget := range []int{defaultBudget, defaultBudget / 2} {
		for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
			t.Run(fmt.Sprintf("%dMiB -seed %d", budget>>20, seed), func(t *testing.T) {
				nodetest.Bubble(t, func(t *testing.T) { testSeededLoad(t, budget, seed) })
			})
		}
	}
}

func testSeededLoad(t *testing.T, budget int, seed uint64) {
	flags := []string{fmt.Sprint("--memory-budget=", budget / *shrink), fmt.Sprint("--max-request-bytes=", defaultMaxRequest / *shrink)}
	var c *nodetest.Cluster
	accounts := []account{{}}
	if seed%2 == 0 {
		c, accounts = startWithAccounts(t, flags...)
	} else {
		c = nodetest.StartCluster(t, 1, flags...)
	}
	b := c.Broker(0)
	b.Create("logs", 1)
	createQueue(t, c)

	random := rand.New(rand.NewPCG(seed, uint64(budget)))
	var waves sync.WaitGroup
	total := 0
	for range 1 + random.IntN(3) {
		w := newWave(random, budget, accounts)
		total += w.senders
		waves.Go(func() { sendWave(t, c, w) })
	}
	done := make(chan struct{})
	go func() {
		waves.Wait()
		close(done)
	}()
	for isRunning := true; isRunning; {
		select {
		case <-done:
			isRunning = false
		case <-time.After(3 * time.Second):
			checkPools(t, b, false)
		}
	}

	time.Sleep(5 * time.Second) // transactions write after their response
	checkPools(t, b, true)
	if stored := b.Count("logs") + b.Count("jobs"); stored != total {
		t.Errorf("%d of %d were stored", stored, total)
	}
}

func createQueue(t *testing.T, c *nodetest.Cluster) {
	if _, err := c.API(t).SQS("CreateQueue", sqstest.Request{"QueueName": "jobs"}); err != nil {
		t.Fatal(err)
	}
}

// sendWave requires that every upload succeeds at its first attempt, and waits for no other sender.
func sendWave(t *testing.T, c *nodetest.Cluster, w seededWave) {
	time.Sleep(w.after)
	body := w.framing.encode(w.route.body + strings.Repeat(" ", w.size))
	pace := time.Duration(len(body)) * time.Second / time.Duration(w.rate)
	transport := newTransport(t, c, w.framing)
	var mu sync.Mutex
	outcomes := map[string]int{}
	var senders sync.WaitGroup
	for range w.senders {
		own := transport
		if !w.isShared {
			own = newTransport(t, c, w.framing)
		}
		senders.Go(func() {
			began := time.Now()
			outcome := w.framing.postWith(own, c.URL(0)+w.route.path, body, w.rate, func(r *http.Request) { w.authorize(r, body) })
			if time.Since(began) > pace+maxDelay {
				outcome += ", late"
			}
			mu.Lock()
			defer mu.Unlock()
			outcomes[outcome]++
		})
	}
	senders.Wait()
	if !maps.Equal(outcomes, map[string]int{"200 OK": w.senders}) {
		t.Errorf("%v: outcomes %v", w, outcomes)
	}
}

// checkPools requires that the pools of bodies are within their bounds, or empty once the load has ended.
func checkPools(t *testing.T, b *nodetest.Broker, hasEnded bool) {
	for _, pool := range bodyPools {
		used := int64(b.Metric(fmt.Sprintf("skein_pool_used{pool=%q}", pool)))
		var bound int64
		if !hasEnded {
			bound = fair.Bound(int64(b.Metric(fmt.Sprintf("skein_pool_limit{pool=%q}", pool))))
		}
		if used > bound {
			t.Errorf("%s holds %d bytes, want at most %d", pool, used, bound)
		}
	}
}
