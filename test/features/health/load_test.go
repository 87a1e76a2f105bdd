//go:build integration

package health

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// forEachSeed runs a test on three brokers, and with -seeds also on five. Each seed begins at another
// moment of the brokers' periodic work.
func forEachSeed(t *testing.T, start func(*testing.T, int) cluster, test func(cluster, *rand.Rand)) {
	sizes := []int{3}
	if seeds.Chosen() {
		sizes = append(sizes, 5)
	}
	for _, seed := range seeds.Range(1, 1) {
		for _, size := range sizes {
			t.Run(fmt.Sprintf("seed=%d,brokers=%d", seed, size), func(t *testing.T) {
				nodetest.Bubble(t, func(t *testing.T) {
					rng := rand.New(rand.NewPCG(seed, 0))
					c := start(t, size)
					time.Sleep(time.Duration(rng.Int64N(int64(time.Second))))
					test(c, rng)
				})
			})
		}
	}
}

// load writes one record a second to each partition of a new topic, whether or not earlier writes have
// ended. It repeats a failed write with the same idempotency key, through the next broker but the victim.
type load struct {
	c       cluster
	brokers int // that take its writes: those that were listed at its start
	padding string
	stopped chan struct{}
	stop    func()
	writers sync.WaitGroup

	mu     sync.Mutex
	stored [partitions]map[int]string // the key of the record at each acknowledged offset
	newest [partitions]time.Time      // when the newest acknowledged write began
}

// startLoad writes records that compress to about the given size.
func (c cluster) startLoad(recordBytes int) *load {
	c.at(0).Want(201, "POST /v1/topics", fmt.Sprintf(`{"name":"load","partitions":%d}`, partitions))
	noise := make([]byte, recordBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	l := &load{c: c, brokers: c.Size(), padding: fmt.Sprintf("%x", noise), stopped: make(chan struct{})}
	l.stop = sync.OnceFunc(func() { close(l.stopped) })
	c.t.Cleanup(func() {
		l.stop()
		c.Network.Heal()
		l.writers.Wait()
	})
	for p := range partitions {
		l.stored[p] = map[int]string{}
		l.writers.Go(func() { l.run(p) })
	}
	return l
}

func (l *load) run(partition int) {
	pause := time.Second * time.Duration(partition) / partitions
	for n := 0; l.sleep(pause); n++ {
		l.writers.Go(func() { l.write(partition, n) })
		pause = time.Second
	}
}

func (l *load) sleep(d time.Duration) (running bool) {
	select {
	case <-l.stopped:
		return false
	case <-time.After(d):
		return true
	}
}

func (l *load) write(partition, n int) {
	key := fmt.Sprintf("p%d-%d", partition, n)
	request := fmt.Sprint("POST /v1/topic/load/messages?partition=", partition)
	body := fmt.Sprintf(`"<%s>%s"`, key, l.padding)
	began := time.Now()
	for turn := n; ; turn++ {
		broker := turn % l.brokers
		if broker == victim {
			continue
		}
		response, _ := l.c.at(broker).Try(request, body, "Accept", "application/json", "Idempotency-Key", key)
		if response.Status == 200 {
			l.record(partition, key, began, nodetest.Decode[[]struct{ Offset int }](l.c.t, response)[0].Offset)
			return
		}
		if !l.sleep(time.Second / 2) {
			return
		}
	}
}

func (l *load) record(partition int, key string, began time.Time, offset int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if other, taken := l.stored[partition][offset]; taken {
		l.c.t.Errorf("%s and %s were both acknowledged at offset %d", other, key, offset)
	}
	l.stored[partition][offset] = key
	if began.After(l.newest[partition]) {
		l.newest[partition] = began
	}
}

// expectProgress requires that each partition has acknowledged one of its two latest writes.
func (l *load) expectProgress() {
	l.c.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for p, newest := range l.newest {
		if age := time.Since(newest); age > 2*time.Second {
			l.c.t.Fatalf("partition %d has acknowledged no write of the last %v", p, age.Round(time.Second))
		}
	}
}

// expectStored requires that the victim returns each acknowledged record at its offset, and none twice.
func (l *load) expectStored() {
	l.c.t.Helper()
	l.writers.Wait()
	for p, acknowledged := range l.stored {
		keys := l.readKeys(p)
		for offset, key := range acknowledged {
			if offset >= len(keys) || keys[offset] != key {
				l.c.t.Fatalf("%s was acknowledged at offset %d, but the partition has %v", key, offset, keys)
			}
		}
		seen := map[string]bool{}
		for _, key := range keys {
			if seen[key] {
				l.c.t.Fatalf("%s is stored twice: %v", key, keys)
			}
			seen[key] = true
		}
	}
}

func (l *load) readKeys(partition int) (keys []string) {
	for {
		response := l.c.at(victim).Do(fmt.Sprintf("GET /v1/topic/load/partitions/%d/records?offset=%d", partition, len(keys)), "")
		records := strings.Split(response.Body, `"<`)[1:]
		if len(records) == 0 {
			return keys
		}
		for _, record := range records {
			key, _, _ := strings.Cut(record, ">")
			keys = append(keys, key)
		}
	}
}
