//go:build cluster

package cluster

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// numberedLoad sends keyed records, numbered by key: a third of the senders as batches of one key, each under an Idempotency-Key
// until it is stored, the others through producers of the Go client library, and wait for each batch, or do not.
type numberedLoad struct {
	c      *harness.Cluster
	total  int // of records
	stored atomic.Int64
	stop   chan struct{}
	wg     sync.WaitGroup

	mu      sync.Mutex
	count   map[string]int // by key
	answers map[string]int
	odd     []string
	slowest time.Duration
}

// Batches of a sender have up to twice as many records as this.
const loadBatch = 25

// startNumbered sends total records within a time, or as fast as it goes.
func startNumbered(c *harness.Cluster, seed uint64, senders, keys, total int, within time.Duration) *numberedLoad {
	l := &numberedLoad{c: c, total: total, stop: make(chan struct{}), count: map[string]int{}, answers: map[string]int{}}
	var left atomic.Int64
	left.Store(int64(total))
	every := within * time.Duration(senders*loadBatch) / time.Duration(total)
	for i := range senders {
		rng := rand.New(rand.NewPCG(seed, uint64(100+i)))
		store, end := l.overHTTP(rng)
		if i%3 > 0 {
			store, end = l.throughLibrary(i%3 == 1)
		}
		l.wg.Go(func() {
			defer end()
			l.send(i, keys/senders, rng, &left, every, store)
		})
	}
	return l
}

// storing stores values of one key, the first of which has a number. It adds them to stored once they are.
type storing func(key string, first int, values []string) bool

func (l *numberedLoad) send(sender, keys int, rng *rand.Rand, left *atomic.Int64, every time.Duration, store storing) {
	counts := make([]int, keys)
	due := time.Now()
	for {
		select {
		case <-l.stop:
			return
		case <-time.After(time.Until(due)):
		}
		due = due.Add(every)
		n := int(min(1+rng.Int64N(2*loadBatch-1), left.Load()))
		if n <= 0 || left.Add(int64(-n)) < 0 {
			return
		}
		k := rng.IntN(keys)
		key := fmt.Sprintf("k%d-%d", sender, k)
		values := make([]string, n)
		for i := range values {
			values[i] = harness.NumberedValue(key, counts[k]+i, 60+rng.IntN(40))
		}
		if !store(key, counts[k], values) {
			return
		}
		counts[k] += n
		l.mu.Lock()
		l.count[key] = counts[k]
		l.mu.Unlock()
	}
}

// overHTTP makes a storing that sends requests to brokers at random.
func (l *numberedLoad) overHTTP(rng *rand.Rand) (storing, func()) {
	client := &http.Client{Transport: &http.Transport{DialContext: (&net.Dialer{Timeout: time.Second}).DialContext}, Timeout: 6 * time.Second}
	return func(key string, first int, values []string) bool {
		if !l.store(client, rng, key, first, strings.Join(values, "\n")) {
			return false
		}
		l.stored.Add(int64(len(values)))
		return true
	}, client.CloseIdleConnections
}

// throughLibrary makes a storing of the Go client library. With wait it waits for each batch.
func (l *numberedLoad) throughLibrary(wait bool) (storing, func()) {
	c, err := client.New(client.Config{Servers: l.c.Hosts, DialTimeout: time.Second, RequestTimeout: 8 * time.Second})
	if err != nil {
		panic(err)
	}
	p, err := c.Producer(client.ProducerConfig{Timeout: 90 * time.Second})
	if err != nil {
		panic(err)
	}
	done := func(key string, n int, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err != nil {
			l.odd = append(l.odd, fmt.Sprintf("%s#%d through the library: %v", key, n, err))
			return
		}
		l.stored.Add(1)
		l.answers["stored through the library"]++
	}
	end := func() {
		ctx, cancel := context.WithTimeout(context.Background(), 95*time.Second)
		defer cancel()
		if err := p.Close(ctx); err != nil {
			done("close", 0, err)
		}
		c.Close()
	}
	if wait {
		return func(key string, first int, values []string) bool {
			records := make([]client.Record, len(values))
			for i, v := range values {
				records[i] = client.Record{Topic: topic, Key: []byte(key), Value: []byte(v)}
			}
			_, err := p.Send(context.Background(), records...)
			for i := range values {
				done(key, first+i, err)
			}
			return err == nil
		}, end
	}
	return func(key string, first int, values []string) bool {
		for i, v := range values {
			err := p.SendAsync(context.Background(), client.Record{Topic: topic, Key: []byte(key), Value: []byte(v)}, func(_ client.Receipt, err error) { done(key, first+i, err) })
			if err != nil {
				done(key, first+i, err)
				return false
			}
		}
		return true
	}, end
}

// store sends a batch to one broker after the other until it is stored.
func (l *numberedLoad) store(client *http.Client, rng *rand.Rand, key string, first int, body string) bool {
	began := time.Now()
	for time.Since(began) < 90*time.Second {
		if live := l.c.Live(); len(live) > 0 {
			status := l.request(client, live[rng.IntN(len(live))], key, first, body)
			if status == http.StatusOK {
				l.mu.Lock()
				l.slowest = max(l.slowest, time.Since(began))
				l.mu.Unlock()
				return true
			}
		}
		time.Sleep(20 * time.Millisecond) // do not spin where nobody listens
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.odd = append(l.odd, fmt.Sprintf("%s#%d was not stored from %s on", key, first, began.Format("05.000")))
	return false
}

func (l *numberedLoad) request(client *http.Client, b *harness.Broker, key string, first int, body string) int {
	// A plain reader: without GetBody the transport never sends a request a second time by itself.
	req, err := http.NewRequest("POST", b.URL(harness.ProducePort, "/v1/topic/"+topic+"/messages?partitionKey="+url.QueryEscape(key)), io.MultiReader(strings.NewReader(body)))
	if err != nil {
		panic(err)
	}
	req.ContentLength = int64(len(body))
	req.Header.Set("Content-Type", "application/x-ndjson")
	req.Header.Set("Idempotency-Key", fmt.Sprintf("%s#%d", key, first))
	status, answer := 0, "broken connection"
	if r, err := client.Do(req); err == nil {
		text, _ := io.ReadAll(r.Body)
		r.Body.Close()
		status, answer = r.StatusCode, r.Status[:3]
		switch status {
		case 200, 421, 429, 503, 504, 507:
		default:
			answer += " " + string(text)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answers[answer]++
	return status
}

// finish waits until all is stored, which ends the load, or until timeout.
func (l *numberedLoad) finish(t *testing.T, timeout time.Duration) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		l.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(timeout):
		t.Errorf("not all is stored within %v", timeout)
		close(l.stop)
		<-done
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.odd {
		t.Error(o)
	}
	var answers strings.Builder
	for _, k := range slices.Sorted(maps.Keys(l.answers)) {
		fmt.Fprintf(&answers, "%s: %d, ", k, l.answers[k])
		if len(k) > 3 && k != "broken connection" && k != "stored through the library" {
			t.Errorf("%d answers that no page knows: %s", l.answers[k], k)
		}
	}
	t.Logf("%d records of %d keys stored, answers %sthe slowest after %v", l.stored.Load(), len(l.count), answers.String(), l.slowest.Round(time.Millisecond))
}
