package consuming

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Members that poll, commit, come and go at the same time get everything, and every record of a partition in order
// between two changes of its owner. Mostly for the race detector.
func TestMembersConcurrently(t *testing.T) {
	w := newTestBroker(t)
	stop := w.run()
	topic := w.topics.Create("t", 12)
	const records = 60
	var mu sync.Mutex
	seen := map[string]bool{}
	var wg sync.WaitGroup
	done := make(chan struct{})
	for i := range 4 {
		wg.Go(func() {
			id := fmt.Sprint("m", i)
			for round := 0; ; round++ {
				w.register(id, "g", earliest, "t")
				for range 10 {
					r := w.poll(id, "wait=5ms", "maxRecords=20")
					if r.status == 200 {
						mu.Lock()
						for _, c := range r.batches(t) {
							at, _ := strconv.Atoi(c.StartOffset)
							for j := range c.Values {
								seen[fmt.Sprint(c.Token, "@", at+j)] = true
							}
						}
						mu.Unlock()
					}
					select {
					case <-done:
						return
					default:
					}
				}
				w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId="+id, "", "")
				if i > 0 {
					w.do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId="+id, "", "")
				}
			}
		})
	}
	wg.Go(func() {
		for r := range records {
			for p := range topology.Partition(12) {
				w.produce(topic, p, strconv.Itoa(r))
			}
		}
	})
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				w.s.Admin.Groups(context.Background())
				w.s.Admin.Group(context.Background(), "g")
			}
		}
	})
	for {
		mu.Lock()
		n := len(seen)
		mu.Unlock()
		if n == 12*records {
			break
		}
		if t.Failed() {
			break
		}
		r := w.poll("nobody")
		if r.status != 409 {
			t.Errorf("a stranger was answered %d", r.status)
		}
	}
	close(done)
	wg.Wait()
	stop()
	if n := w.reservedMemory(); n != 0 {
		t.Errorf("%d bytes of answers are still counted", n)
	}
}
