package monitor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
)

// fakeTopic is a partition as a Skein cluster keeps it.
type fakeTopic struct {
	sync.Mutex
	values []string
	grown  chan struct{} // closed with the next record
}

func (f *fakeTopic) append(value string) (offset int) {
	f.Lock()
	defer f.Unlock()
	f.values = append(f.values, value)
	close(f.grown)
	f.grown = make(chan struct{})
	return len(f.values) - 1
}

// read shows what a reader sees who knows of all but the last hidden records.
func (f *fakeTopic) read(r *http.Request, hidden int) string {
	q := r.URL.Query()
	f.Lock()
	end := max(0, len(f.values)-hidden)
	last, _ := strconv.Atoi(q.Get("last"))
	from := max(0, end-last)
	if at, err := strconv.Atoi(q.Get("offset")); err == nil {
		from = at
	}
	grown := f.grown
	f.Unlock()
	if wait, _ := time.ParseDuration(q.Get("wait")); from >= end {
		select {
		case <-grown:
		case <-time.After(wait):
		case <-r.Context().Done():
		}
	}
	f.Lock()
	defer f.Unlock()
	records := []string{}
	next := from
	for ; next < len(f.values)-hidden; next++ {
		records = append(records, fmt.Sprintf(`{"offset":%d,"value":%s}`, next, f.values[next]))
	}
	return fmt.Sprintf(`{"next":%d,"records":[%s]}`, next, strings.Join(records, ","))
}

// link is the way of one monitor to the topic.
type link struct {
	topic *fakeTopic
	cut   func() bool          // a request or its answer is lost now
	delay func() time.Duration // of a request that changes something
	stale func() int           // records that a read does not show yet
}

func (l *link) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	if l.cut() {
		return nil, errors.New("the request is lost")
	}
	answer := "{}"
	switch {
	case strings.HasSuffix(r.URL.Path, "/records"):
		answer = l.topic.read(r, l.stale())
	case strings.HasSuffix(r.URL.Path, "/messages"):
		offset := make(chan int, 1)
		time.AfterFunc(l.delay(), func() { offset <- l.topic.append(string(body)) }) // also when nobody waits for it any more
		select {
		case n := <-offset:
			answer = fmt.Sprintf(`[{"offset":%d}]`, n)
		case <-r.Context().Done():
		}
	}
	if r.Context().Err() != nil {
		return nil, r.Context().Err()
	}
	if l.cut() {
		return nil, errors.New("the answer is lost")
	}
	return &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Body: io.NopCloser(bytes.NewBufferString(answer))}, nil
}

func leaseOver(t *testing.T, l *link) *skeinLease {
	lease, err := newSkeinLease(SkeinLeaseSettings{Brokers: []string{"a", "b"}}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if lease.api, err = newAPIClient([]string{"a", "b"}, nil, SkeinAuth{}, apiclient.Config{Timeout: lease.step, Transport: l}); err != nil {
		t.Fatal(err)
	}
	return lease
}

func newFakeTopic() *fakeTopic { return &fakeTopic{grown: make(chan struct{})} }

func plainLink(topic *fakeTopic) *link {
	return &link{topic, func() bool { return false }, func() time.Duration { return 0 }, func() int { return 0 }}
}

// TestLeaseIsHandedOver: a monitor that stops lets the next one begin at once, one that is cut off before the next one begins.
func TestLeaseIsHandedOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := newFakeTopic()
		topic.append(`"not a claim"`)
		topic.append(`{"monitor":"late","at":0,"over":true}`)
		type holding struct {
			name  int
			held  context.Context
			since time.Time
			found string
		}
		began := make(chan holding)
		var running sync.WaitGroup
		start := func(name int, l *link) (stop func()) {
			lease := leaseOver(t, l)
			ctx, cancel := context.WithCancel(t.Context())
			running.Go(func() {
				for ctx.Err() == nil {
					_ = lease.Hold(ctx, func(held context.Context, memo lag.Memo) {
						since := time.Now()
						found, err := memo.Read(held)
						if err == nil {
							err = memo.Write(held, strconv.AppendInt(nil, int64(name), 10))
						}
						if err != nil {
							t.Error(err)
						}
						began <- holding{name, held, since, string(found)}
						<-held.Done()
					})
				}
			})
			return cancel
		}
		var cut atomic.Bool
		second := plainLink(topic)
		second.cut = cut.Load
		stop1 := start(1, plainLink(topic))
		first := <-began
		stop2 := start(2, second)
		time.Sleep(time.Hour + time.Second) // between two renewals: an interrupted one delays the handover
		if first.held.Err() != nil {
			t.Error("a lease is lost without a reason")
		}
		stopped := time.Now()
		stop1()
		if h := <-began; h.name != 2 || h.since != stopped || h.found != "1" {
			t.Errorf("monitor %d has the lease %v after the other stopped, and finds %q", h.name, h.since.Sub(stopped), h.found)
		} else {
			stop3 := start(3, plainLink(topic))
			time.Sleep(time.Minute)
			cut.Store(true)
			<-h.held.Done()
			lost := time.Now()
			if h = <-began; h.name != 3 || h.since.Sub(lost) < 5*time.Second || h.found != "2" {
				t.Errorf("monitor %d has the lease %v after the other lost it, and finds %q", h.name, h.since.Sub(lost), h.found)
			}
			stop3()
		}
		stop2()
		running.Wait()
	})
}

// What the last holder has left is found behind any number of claims that came too late to count.
func TestLateClaimsHideNoMemo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := newFakeTopic()
		topic.append(`"not a claim"`)
		topic.append(`{"monitor":"gone","at":1,"memo":7,"noted":1}`)
		for range 40 {
			topic.append(`{"monitor":"late","at":1,"noted":1}`)
		}
		err := leaseOver(t, plainLink(topic)).Hold(t.Context(), func(held context.Context, memo lag.Memo) {
			if found, err := memo.Read(held); err != nil || string(found) != "7" {
				t.Errorf("found %q, %v", found, err)
			}
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// TestLeaseIsHeldOnce has monitors come and go, over links that lose, delay and hide what they like.
func TestLeaseIsHeldOnce(t *testing.T) {
	integration.Test(t)
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			topic := newFakeTopic()
			var mu sync.Mutex
			random := rand.New(rand.NewPCG(seed, 0))
			draw := func(n int) int { mu.Lock(); defer mu.Unlock(); return random.IntN(n) }
			var holder context.Context
			held := 0
			left := map[string]bool{"": true} // what the next holder may find: what was written last, or what perhaps was since
			ctx, stop := context.WithTimeout(t.Context(), 20*time.Minute)
			defer stop()
			var running sync.WaitGroup
			for range 4 {
				var cutUntil time.Time // by the one goroutine that uses the link
				l := &link{topic: topic, stale: func() int { return max(0, draw(20)-16) }}
				l.delay = func() time.Duration { return time.Duration(draw(100)*draw(100)) * time.Millisecond }
				l.cut = func() bool {
					if draw(200) == 0 {
						cutUntil = time.Now().Add(time.Duration(draw(40)) * time.Second)
					}
					return time.Now().Before(cutUntil)
				}
				lease := leaseOver(t, l)
				running.Go(func() {
					for ctx.Err() == nil {
						life, end := context.WithTimeout(ctx, time.Duration(draw(600))*time.Second)
						_ = lease.Hold(life, func(now context.Context, memo lag.Memo) {
							if now.Err() != nil {
								return
							}
							mu.Lock()
							if holder != nil && holder.Err() == nil {
								t.Errorf("seed %d: two monitors hold the lease at %v", seed, time.Now())
							}
							holder, held = now, held+1
							mu.Unlock()
							for n := 0; now.Err() == nil; n++ {
								found, err := memo.Read(now)
								mu.Lock()
								if err == nil && now.Err() == nil && !left[string(found)] {
									t.Errorf("seed %d: a holder finds %q, and there may be %v", seed, found, left)
								}
								next := fmt.Sprintf("%d.%d", held, n)
								left[next] = true
								mu.Unlock()
								if err == nil && memo.Write(now, []byte(next)) == nil {
									mu.Lock()
									left = map[string]bool{next: true}
									mu.Unlock()
								}
								wait.Sleep(now, time.Duration(draw(30))*time.Second)
							}
						})
						end()
					}
				})
			}
			running.Wait()
			time.Sleep(time.Minute) // for requests that are under way
			if held == 0 {
				t.Errorf("seed %d: nobody ever held the lease", seed)
			}
		})
	}
}

func TestLeaseSettings(t *testing.T) {
	_, err := New([]byte(`clusters: {lab: {skein: {brokers: [a]}}}
zookeeper-lease: {servers: [z:1]}
skein-lease:
  brokers: [a, "ftp://b"]
  topic: __skein.x
  timeout: 10ms
`), Makers{Lease: func(lag.ZooKeeperSettings, zerolog.Logger) (lag.Lease, error) { return nil, nil }}, quiet)
	for _, want := range []string{
		"line 3: skein-lease: cannot be combined with zookeeper-lease", "line 4: skein-lease.brokers[1]", "line 5: skein-lease.topic", "line 6: skein-lease.timeout: must be at least 1s",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
