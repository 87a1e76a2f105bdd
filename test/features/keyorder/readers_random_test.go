//go:build integration

package keyorder

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

var (
	firstSeed = flag.Uint64("seed", 0, "the first seed of the random test")
	seeds     = flag.Uint64("seeds", 1, "how many seeds it runs")
)

// reader is a client that makes one request at each step.
type reader interface {
	step(rng *rand.Rand)
	// restart seeks to the beginning, and forgets what the reader has seen.
	restart()
	hasAll(written map[string]int) bool
}

// member is the only member of a group. It acknowledges each response with its next poll.
type member struct {
	*order
	w        *world
	polls    *world // w, on the port of the member's ack mode
	explicit bool
	open     []record
	openID   string
}

func newMember(w *world, group string, explicit bool) *member {
	m := &member{order: newOrder(w.t, group), w: w, polls: w, explicit: explicit}
	if !explicit {
		polar := *w
		polar.API = w.OnPolarStreamsPort()
		m.polls = &polar
	}
	m.join()
	return m
}

func (m *member) join() {
	m.w.join(m.reader, "")
	m.open = nil
}

func (m *member) step(rng *rand.Rand) {
	options := fmt.Sprint("wait=50ms&maxRecords=", 1+rng.IntN(8))
	switch {
	case len(m.open) == 0:
	case !m.explicit:
		m.ack(m.open...)
	case rng.IntN(6) > 0:
		m.ack(m.open...)
		options += "&ack=" + m.openID
	default:
		options += "&ack=none"
	}
	records, response := m.polls.poll(m.reader, options)
	for _, r := range records {
		m.deliver(r)
	}
	m.open, m.openID = records, pollID(response)
	succeeded := response.Status == http.StatusOK || response.Status == http.StatusNoContent
	if !succeeded {
		m.join()
	}
}

func (m *member) restart() {
	m.w.rewind(m.reader)
	m.order = newOrder(m.t, m.reader)
	m.open = nil
}

// worker holds several jobs of a queue, and settles them in any order. It leaves the jobs that have no
// place in a key's order unfinished.
type worker struct {
	*order
	w    *world
	held []record
}

func newWorker(w *world, queue string) *worker {
	w.createQueue(queue, `"ordering":"key","maxDeliveries":0,"retryDelay":"50ms","retryDelayMax":"50ms"`)
	return &worker{order: newOrder(w.t, queue), w: w}
}

func (k *worker) step(rng *rand.Rand) {
	for _, job := range k.w.receive(k.reader, fmt.Sprint("wait=50ms&lease=5s&maxRecords=", 1+rng.IntN(8))) {
		k.deliver(job)
		k.held = append(k.held, job)
	}
	var kept []record
	for _, job := range k.held {
		switch n := rng.IntN(12); {
		case job.Key == "":
			k.w.settle(k.reader, "nack?delay=24h", job)
		case n == 0:
			k.w.settle(k.reader, "nack", job)
		case n <= 2:
			kept = append(kept, job)
		case n == 3:
			k.ack(job)
			k.w.killAndRetry(k.reader, job)
		default:
			k.ack(job)
			k.w.settle(k.reader, "ack", job)
		}
	}
	k.held = kept
}

func (k *worker) restart() {
	k.w.rewind(k.reader)
	k.order = newOrder(k.t, k.reader)
	k.held = nil
}

func TestT9RandomReadersKeepKeyOrder(t *testing.T) {
	integration.Simulation(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		for _, brokers := range []int{1, 3} {
			t.Run(fmt.Sprintf("seed-%d-on-%d", seed, brokers), func(t *testing.T) {
				nodetest.Bubble(t, func(t *testing.T) { runRandomReaders(t, seed, brokers) })
			})
		}
	}
}

// runRandomReaders grows a topic twice, once to a count that is no multiple, while its readers are behind.
func runRandomReaders(t *testing.T, seed uint64, brokers int) {
	const keys = 16
	rng := rand.New(rand.NewPCG(seed, uint64(brokers)))
	c := nodetest.StartCluster(t, brokers)
	w := newWorld(t, c, "t", 2+rng.IntN(2))
	readers := []reader{newMember(w, "explicit", true), newMember(w, "implicit", false), newWorker(w, "queue")}

	write := func(records int) {
		for range records {
			key := fmt.Sprint("k", rng.IntN(keys))
			switch rng.IntN(8) {
			case 0:
				w.transact(key)
			case 1:
				w.writeKeyless(rng.IntN(2), 1, "0s")
			default:
				w.write(key)
			}
		}
	}
	read := func(steps int) {
		for range steps {
			readers[rng.IntN(len(readers))].step(rng)
		}
	}
	changeLeaders := func() {
		victim := rng.IntN(brokers)
		c.Kill(victim)
		if brokers > 1 {
			read(3)
		}
		c.Start(victim)
		c.AwaitReady()
	}
	drain := func() {
		deadline := time.Now().Add(2 * time.Minute)
		for _, r := range readers {
			for !r.hasAll(w.written) {
				if time.Now().After(deadline) {
					t.Fatalf("reader %+v is stuck; written: %v", r, w.written)
				}
				r.step(rng)
			}
		}
	}

	write(40)
	read(6)
	w.grow(6)
	write(rng.IntN(3) * 10) // a partition may get no record between the growths
	read(9)
	w.grow(7 + 2*rng.IntN(2))
	write(30)
	read(10 + rng.IntN(20))
	changeLeaders()
	write(10)
	read(rng.IntN(10))
	w.insist("PATCH /v1/queues/queue", `{"lease":"1m"}`) // the leaders forget their limits
	drain()

	for _, r := range readers {
		r.restart()
	}
	read(10 + rng.IntN(30))
	if rng.IntN(2) == 0 {
		changeLeaders()
	}
	drain()
}
