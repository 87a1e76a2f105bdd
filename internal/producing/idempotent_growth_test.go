package producing

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// grow adds partitions to topic "a". Only the informed brokers learn of it without asking.
func (w *testCluster) grow(t *topology.Topic, partitions int, informed ...int) {
	t.RecordGrowth(time.Now())
	*t = t.WithPartitions(partitions)
	for _, n := range w.nodes {
		n.producer.cfg.Topics.(*fixture.Topics).SetLatest(*t)
	}
	for _, i := range informed {
		_, _ = w.nodes[i].producer.cfg.Topics.Renew(w.t.Context(), t)
	}
}

// postKind sends request i, which is keyless, keyed, for one partition, or has five keys.
func (n *testBroker) postKind(i int) (status int, receipt string, duplicate bool) {
	query, body, contentType := "", fmt.Sprint(i), "application/json"
	switch i % 4 {
	case 1:
		query = fmt.Sprint("?partitionKey=k", i)
	case 2:
		query = "?partition=3"
	case 3:
		var lines strings.Builder
		for j := range 5 {
			fmt.Fprintf(&lines, "{\"key\":\"k%d.%d\",\"value\":%d.%d}\n", i, j, i, j+1)
		}
		body, contentType = lines.String(), typeRecords
	}
	r := n.post(query, fmt.Sprint("request", i), body, "Content-Type: "+contentType)
	return r.Code, r.Body.String(), r.Header().Get(headerDuplicate) == "true"
}

// wantStoredOnce checks the records of the requests 0 to n-1.
func (w *testCluster) wantStoredOnce(t *topology.Topic, n int) {
	w.t.Helper()
	seen := map[string]bool{}
	for p := range topology.Partition(t.Partitions) {
		for _, v := range w.values(t.Log(p)) {
			if seen[v] {
				w.t.Errorf("%s is stored twice", v)
			}
			seen[v] = true
		}
	}
	if len(seen) != 2*n {
		w.t.Errorf("%d records are stored, want %d", len(seen), 2*n)
	}
}

func TestKeysAcrossAddedPartitions(t *testing.T) {
	for _, informed := range [][]int{{0, 1, 2}, {0}, {1, 2}} {
		synctest.Test(t, func(t *testing.T) {
			w, topic := newTestCluster(t, 3, 1), fixture.TopicA
			defer w.end()
			var receipts []string
			for _, partitions := range []int{13, 24, 25, 48} {
				for range 20 {
					i := len(receipts)
					status, receipt, duplicate := w.nodes[i%3].postKind(i)
					if status != 200 || duplicate {
						t.Fatalf("request %d: %d %s, duplicate %v", i, status, receipt, duplicate)
					}
					receipts = append(receipts, receipt)
				}
				w.grow(&topic, partitions, informed...)
				w.open(0, topology.Ordinal(partitions%3)) // the new leader reads the keys from the log
				time.Sleep(time.Second)
				for i, want := range receipts {
					if status, got, duplicate := w.nodes[(i+partitions)%3].postKind(i); status != 200 || !duplicate || got != want {
						t.Fatalf("retry %d with %d partitions: %d %s, duplicate %v; want %s", i, partitions, status, got, duplicate, want)
					}
				}
			}
			w.wantStoredOnce(&topic, len(receipts))
			if r := w.nodes[0].post("", "request0", "other"); r.Code != 422 {
				t.Errorf("reused key: %d %s", r.Code, r.Body)
			}
		})
	}
}

// T5: attempts race through brokers that disagree about the partition count, while frames are lost or
// arrive late.
func TestKeysWhilePartitionsAreAdded(t *testing.T) {
	const requests = 12
	for seed := range uint64(15) {
		synctest.Test(t, func(t *testing.T) {
			w, topic := newTestCluster(t, 3, seed), fixture.TopicA
			defer w.end()
			w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
				return []forwardFault{forwardLost, forwardUnanswered, forwardLate, forwardFine}[min(w.rng.IntN(10), 3)]
			}
			var clients sync.WaitGroup
			for i := range requests {
				for _, n := range w.nodes {
					delay := time.Duration(w.intN(30)) * time.Millisecond
					clients.Go(func() {
						time.Sleep(delay)
						for range 50 {
							if status, _, _ := n.postKind(i); status == 200 {
								return
							}
						}
						t.Errorf("seed %d: request %d never succeeded", seed, i)
					})
				}
			}
			for _, partitions := range []int{13, 24} {
				time.Sleep(time.Duration(w.intN(10)) * time.Millisecond)
				w.grow(&topic, partitions, w.intN(3))
			}
			clients.Wait()
			time.Sleep(time.Minute) // late frames
			w.wantStoredOnce(&topic, requests)
		})
	}
}
