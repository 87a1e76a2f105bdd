package client

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

// Chaos from seeds: answers that are lost, brokers that forget members, that refuse and are cut off, leaders that move, members
// that come, leave and crash. No position moves over what was not consumed, nothing is left out, and all comes in the end.
func TestConsumersInTrouble(t *testing.T) {
	integration.Test(t)
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			trouble(t, seed)
		})
	}
}

func trouble(t *testing.T, seed uint64) {
	f := newGroupFake(t, 3)
	l := newLedger(f)
	f.create("t", 6)
	n := f.fill("t", 6, 400)
	random := newRandom(seed)
	var mu sync.Mutex
	calm := false // under mu: brokers and the network behave
	f.fault = func(broker int, r *http.Request) string {
		if strings.HasPrefix(r.URL.Path, "/v1/brokers") || strings.HasPrefix(r.URL.Path, "/v1/topics") {
			return ""
		}
		mu.Lock()
		defer mu.Unlock()
		if calm {
			return ""
		}
		switch random.IntN(40) {
		case 0:
			return "lost"
		case 1:
			return "503"
		case 2:
			return "cut"
		}
		return ""
	}
	stop := make(chan struct{})
	var wg sync.WaitGroup
	member := func(i int) {
		defer wg.Done()
		for {
			select {
			case <-stop:
				return
			default:
			}
			mu.Lock()
			crash, limit, poll := random.IntN(2) == 0, random.IntN(900), random.IntN(2) == 0
			manual, through := random.IntN(3) == 0, random.IntN(3) == 0
			mu.Unlock()
			c, err := New(Config{Servers: []string{f.servers[i%3].Listener.Addr().String()}, RequestTimeout: time.Second})
			if err != nil {
				t.Error(err)
				return
			}
			if through {
				c.cfg.Via = Through
			}
			k, err := c.Consumer(ConsumerConfig{
				Group: "g", Topics: []string{"t"}, StartAt: Earliest, MaxWait: 50 * time.Millisecond, Commit: CommitMode(b2i(manual)),
			})
			if err != nil {
				t.Error(err)
				return
			}
			ctx, cancel := context.WithTimeout(context.Background(), 700*time.Millisecond)
			taken := 0
			if poll {
				for list, err := k.Poll(ctx, 50); err == nil && taken < limit; list, err = k.Poll(ctx, 50) {
					for _, r := range list {
						l.consume(r)
						taken++
					}
					if manual {
						_ = k.Commit(ctx, list...)
					}
				}
			} else {
				for r, err := range k.Records(ctx) {
					if err != nil {
						break
					}
					l.consume(r)
					if taken++; manual && taken%20 == 0 {
						_ = k.Commit(ctx)
					}
					if taken >= limit {
						break
					}
				}
			}
			cancel()
			if crash {
				_ = c.Close()
				f.do(func() { f.leave(k.ID()) }) // the brokers notice
			} else {
				ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
				_ = k.Close(ctx)
				cancel()
				f.do(func() { f.leave(k.ID()) }) // a goodbye may have been lost
			}
			_ = c.Close()
		}
	}
	for i := range 2 {
		wg.Add(1)
		go member(i)
	}
	wg.Add(1)
	go func() {
		defer wg.Done()
		for {
			select {
			case <-stop:
				return
			case <-time.After(30 * time.Millisecond):
			}
			f.do(func() {
				mu.Lock()
				defer mu.Unlock()
				if calm {
					return
				}
				tp := f.sorted()[random.IntN(6)]
				switch random.IntN(3) {
				case 0:
					f.lead(f.parts[tp], random.IntN(3))
				case 1:
					b := f.brokers[random.IntN(3)]
					for id := range b.sessions {
						delete(b.sessions, id)
					}
					for _, p := range f.parts {
						if f.brokers[p.leader] == b {
							p.rewind()
						}
					}
				}
			})
		}
	}()
	time.Sleep(2 * time.Second) // of trouble
	mu.Lock()
	calm = true
	mu.Unlock()
	close(stop)
	wg.Wait()
	// One member takes what is left.
	k := f.consumer(f.client())
	ctx := inTime(t, 20*time.Second)
	for f.committed("t") != int64(n) {
		f.do(func() { // a request of a member that died may have come late
			for _, m := range slices.Clone(f.members) {
				if m != k.ID() {
					f.leave(m)
				}
			}
		})
		list, err := k.Poll(ctx, 100)
		if err != nil {
			t.Fatalf("%v, with %d of %d, %d committed; %s", err, l.count(), n, f.committed("t"), f.state())
		}
		for _, r := range list {
			l.consume(r)
		}
	}
	if got := l.count(); got != n {
		t.Errorf("%d of %d came", got, n)
	}
	if err := k.Close(ctx); err != nil {
		t.Error(err)
	}
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}
