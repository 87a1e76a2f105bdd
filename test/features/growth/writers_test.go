//go:build integration

package growth

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	keysPerWriter = 8
	recordsType   = "application/vnd.skein.records+json"
)

// load is a set of writers. Each has its own keys, and gives every key one record in each round. The
// record's value is the number of the round.
type load struct {
	w       *world
	stop    chan struct{}
	running sync.WaitGroup

	mu       sync.Mutex
	acked    map[string][]int   // rounds by key, in order
	receipts map[written]stored // where a response has located a record
	failures []string           // responses that were no success
}

type written struct {
	key   string
	round int
}

func (w *world) newLoad() *load {
	return &load{w: w, stop: make(chan struct{}), acked: map[string][]int{}, receipts: map[written]stored{}}
}

// startLoad runs each kind of writer until finish.
func (w *world) startLoad() *load {
	l := w.newLoad()
	l.run("plain", l.plain)
	l.run("idempotent", l.idempotent)
	l.run("ordered", l.ordered)
	l.run("transaction", l.transaction)
	l.runProducer("go", w.Client(client.Config{}), client.ProducerConfig{})
	return l
}

func (l *load) finish() {
	close(l.stop)
	l.running.Wait()
}

func keysOf(writer string) (keys []string) {
	for i := range keysPerWriter {
		keys = append(keys, fmt.Sprint(writer, "-", i))
	}
	return keys
}

// rounds calls write for one round after another, until finish.
func (l *load) rounds(interval time.Duration, write func(round int)) {
	for round := 0; ; round++ {
		write(round)
		select {
		case <-l.stop:
			return
		case <-time.After(interval):
		}
	}
}

// run starts a writer that waits for each round. write reports whether its records were acknowledged.
func (l *load) run(name string, write func(keys []string, round int) bool) {
	keys := keysOf(name)
	l.running.Go(func() {
		l.rounds(l.w.interval, func(round int) {
			if !write(keys, round) {
				return
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			for _, key := range keys {
				l.acked[key] = append(l.acked[key], round)
			}
		})
	})
}

func (l *load) fail(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures = append(l.failures, fmt.Sprintf(format, args...))
}

// send makes one attempt, and returns the body of a 200 response.
func (l *load) send(request, body string, header ...string) (string, bool) {
	r, err := l.w.Try(request, body, append(header, "Accept", "application/json")...)
	if err != nil || r.Status != 200 {
		l.fail("%s: %d %s %v", request, r.Status, r.Body, err)
		return "", false
	}
	return r.Body, true
}

// repeat calls attempt until it succeeds.
func (l *load) repeat(attempt func() bool) bool {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if attempt() {
			return true
		}
	}
	l.w.t.Error("a write has failed for a minute")
	return false
}

func lines(keys []string, round int, format string) []string {
	var list []string
	for _, key := range keys {
		list = append(list, fmt.Sprintf(format, key, round))
	}
	return list
}

// post sends a round to the produce route, and notes the receipts.
func (l *load) post(keys []string, round int, header ...string) bool {
	body := strings.Join(lines(keys, round, `{"key":%q,"value":%d}`), "\n")
	response, ok := l.send("POST /v1/topic/t/messages", body, append(header, "Content-Type", recordsType)...)
	return ok && l.noteReceipts(keys, round, response)
}

// noteReceipts reports whether the response has a location for each record.
func (l *load) noteReceipts(keys []string, round int, response string) bool {
	var receipts []struct {
		Partition topology.Partition
		Offset    *topology.Offset
	}
	_ = json.Unmarshal([]byte(response), &receipts) // an error leaves too few
	for i, key := range keys {
		if i >= len(receipts) || receipts[i].Offset == nil {
			l.fail("round %d of %s: %s", round, key, response)
			return false
		}
		l.mu.Lock()
		l.receipts[written{key, round}] = stored{partition: receipts[i].Partition, offset: *receipts[i].Offset}
		l.mu.Unlock()
	}
	return true
}

// plain cannot retry, so its failed rounds may be stored late, or not at all.
func (l *load) plain(keys []string, round int) bool { return l.post(keys, round) }

func (l *load) idempotent(keys []string, round int) bool {
	return l.repeat(func() bool { return l.post(keys, round, "Idempotency-Key", strconv.Itoa(round)) })
}

// ordered writes as the Python and TypeScript packages do.
func (l *load) ordered(keys []string, round int) bool {
	body := "[" + strings.Join(lines(keys, round, `{"record":{"key":%[1]q,"value":%[2]d},"idempotencyKey":"%[1]s/%[2]d"}`), ",") + "]"
	return l.repeat(func() bool {
		response, ok := l.send("POST /v1/topic/t/writes?ordered=true", body, "Content-Type", "application/json")
		return ok && l.noteReceipts(keys, round, response)
	})
}

func (l *load) transaction(keys []string, round int) bool {
	body := strings.Join(lines(keys, round, `{"topic":"t","key":%q,"value":%d}`), "\n")
	return l.repeat(func() bool {
		_, ok := l.send("POST /v1/transactions", body, "Content-Type", recordsType, "Idempotency-Key", strconv.Itoa(round))
		return ok
	})
}

// runProducer starts a Go producer that does not wait for a round before it sends the next. It must
// never report an error.
func (l *load) runProducer(name string, c *client.Client, cfg client.ProducerConfig) {
	cfg.BatchBytes = 64 // so that a partition has several batches in a request
	producer, err := c.Producer(cfg)
	l.w.must(err)
	ctx := l.w.t.Context()
	send := func(key string, round int) {
		record := client.Record{Topic: "t", Key: []byte(key), Value: []byte(strconv.Itoa(round))}
		done := func(_ client.Receipt, err error) {
			if err != nil {
				l.w.t.Errorf("round %d of %s: %v", round, key, err)
				return
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			l.acked[key] = append(l.acked[key], round)
		}
		if err := producer.SendAsync(ctx, record, done); err != nil {
			done(client.Receipt{}, err)
		}
	}
	l.running.Go(func() {
		l.rounds(l.w.interval/4, func(round int) {
			for _, key := range keysOf(name) {
				send(key, round)
			}
		})
		if err := producer.Close(ctx); err != nil {
			l.w.t.Error(err)
		}
	})
}
