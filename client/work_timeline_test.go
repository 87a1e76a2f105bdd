package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/memnet"
)

// serveInMemory returns a client whose only server is handler. It needs a synctest bubble.
func serveInMemory(t *testing.T, cfg Config, handler http.HandlerFunc) *Client {
	var network memnet.Network
	listener, err := network.Listen("127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/", handler)
	mux.HandleFunc(brokersPath, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"names":["127.0.0.1"],"ordinals":[0],"clientPort":1}`)
	})
	server := &http.Server{Handler: mux}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })

	cfg.Servers = []string{"127.0.0.1:1"}
	cfg.Via = Through
	cfg.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
		return network.Dial(ctx, "127.0.0.2", addr)
	}
	return newTestClient(t, cfg)
}

// A timeline records in virtual time what a worker does, and what reaches its queue. The receipt of a
// job is a letter, and then what its handler does:
//
//	a:3s     return after that time, or when the context ends
//	a:hang   never return
//	a:slow   return 3 seconds after the context has ended
//	a:nack   call Nack when the context has ended
//	a:fail   fail after 2 seconds
//	a:429    back off for 10 seconds, after 250 ms
type timeline struct {
	*testing.T
	client *Client
	began  time.Time
	stop   context.CancelFunc
	result chan error
	ready  chan func(http.ResponseWriter) // the responses to receives

	mu          sync.Mutex
	events      []string // such as "1.5s exempt a b"
	log         strings.Builder
	lost        []string
	extendDelay time.Duration // before a normal extension takes effect
	extendsFail bool
}

func withTimeline(t *testing.T, cfg WorkConfig, test func(*timeline)) {
	synctest.Test(t, func(t *testing.T) {
		l := &timeline{T: t, began: time.Now().Add(time.Second), result: make(chan error, 1), ready: make(chan func(http.ResponseWriter), 200)}
		l.client = serveInMemory(t, Config{Logger: slog.New(slog.NewTextHandler(l, nil))}, l.serve)
		cfg.Queue = "q"
		cfg.Topic = "t"
		cfg.Concurrency = cmp.Or(cfg.Concurrency, 8)
		ctx, stop := context.WithCancel(t.Context())
		l.stop = stop
		var working sync.WaitGroup
		working.Go(func() { l.result <- l.client.Work(ctx, cfg, l.handle) })
		t.Cleanup(working.Wait)
		l.at(0) // a receive is parked by then
		test(l)
	})
}

func (l *timeline) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.log.Write(line)
}

func (l *timeline) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

func (l *timeline) record(event string, receipts ...string) {
	for _, receipt := range slices.Sorted(slices.Values(receipts)) {
		event += " " + receipt[:1]
	}
	l.set(func() { l.events = append(l.events, fmt.Sprint(time.Since(l.began), " ", event)) })
}

func (l *timeline) handle(ctx context.Context, job *Job) error {
	l.record("start", job.Receipt)
	switch kind := job.Receipt[2:]; kind {
	case "hang":
		<-l.Context().Done()
		return nil
	case "slow":
		<-ctx.Done()
		l.record("interrupt", job.Receipt)
		_ = pause(l.Context(), 3*time.Second)
		return ctx.Err()
	case "nack":
		<-ctx.Done()
		return job.Nack(ctx, NackOptions{Delay: time.Hour})
	case "fail":
		time.Sleep(2 * time.Second)
		return errors.New("out of paper")
	case "429":
		time.Sleep(250 * time.Millisecond)
		return job.BackOff(ctx, NackOptions{Delay: 10 * time.Second})
	default:
		d, err := time.ParseDuration(kind)
		return cmp.Or(err, pause(ctx, d))
	}
}

func (l *timeline) serve(w http.ResponseWriter, r *http.Request) {
	var body struct {
		settleOptions
		Acks []string
	}
	_ = json.NewDecoder(r.Body).Decode(&body) // a receive may have none
	event := path.Base(r.URL.Path)
	var delay time.Duration
	var fails bool
	switch {
	case event == "receive":
		l.receive(w, r, body.Acks)
		return
	case body.Started != nil:
		event = "exempt"
		l.set(func() { fails = l.extendsFail })
	case event == "extend":
		l.set(func() { delay = l.extendDelay })
	case body.Count != nil:
		event = "release" + body.Delay
	}
	if fails {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	time.Sleep(delay)
	l.record(event, body.Receipts...)
	l.set(func() { _ = json.NewEncoder(w).Encode(map[string][]string{"lost": l.lostOf(body.Receipts)}) })
}

func (l *timeline) lostOf(receipts []string) []string {
	return slices.DeleteFunc(receipts, func(r string) bool { return !slices.Contains(l.lost, r) })
}

func (l *timeline) receive(w http.ResponseWriter, r *http.Request, acks []string) {
	if len(acks) > 0 {
		l.record("ack", acks...)
	}
	wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
	if len(l.ready) > 0 {
		wait = time.Hour // with no wait, the select could choose either case
	}
	select {
	case respond := <-l.ready:
		respond(w)
	case <-time.After(wait):
		w.WriteHeader(http.StatusNoContent)
	}
}

// at waits until the worker has done everything that it does up to the given second.
func (l *timeline) at(second float64) {
	time.Sleep(time.Until(l.began.Add(time.Duration(second * float64(time.Second)))))
	synctest.Wait()
}

func (l *timeline) deliver(receipts ...string) {
	l.ready <- func(w http.ResponseWriter) { fmt.Fprint(w, fakeJobs(receipts...)) }
}

func (l *timeline) deliverSuspect(receipt, turnMs string) {
	l.ready <- func(w http.ResponseWriter) {
		w.Header().Set("Skein-Suspect", "true")
		w.Header().Set("Skein-Suspect-Ms", turnMs)
		fmt.Fprint(w, fakeJobs(receipt))
	}
}

// want requires these events in this order, among others.
func (l *timeline) want(events ...string) {
	l.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	rest := l.events
	for _, event := range events {
		i := slices.Index(rest, event)
		if i < 0 {
			l.Fatalf("%q is missing or out of order in %q", event, l.events)
		}
		rest = rest[i+1:]
	}
}

// wantNo requires that no event and no log line has any of the texts, and forgets them all.
func (l *timeline) wantNo(texts ...string) {
	l.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	all := strings.Join(l.events, "\n") + "\n" + l.log.String()
	for _, text := range texts {
		if strings.Contains(all, text) {
			l.Fatalf("%q is in:\n%s", text, all)
		}
	}
	l.events = nil
	l.log.Reset()
}

func TestWorkExtendsOnlyJobsThatHaveRunForASecond(t *testing.T) {
	withTimeline(t, WorkConfig{}, func(l *timeline) {
		for i := range 20 {
			l.deliver("a:900ms")
			l.at(float64(i+1) / 2)
		}
		l.at(20)
		l.wantNo("extend")

		l.deliver("b:1h", "c:1h")
		l.at(20.5)
		l.deliver("d:900ms", "e:1h")
		l.at(23)
		l.want("21s extend b c", "22s extend b c e", "23s extend b c e")
		l.wantNo("21.5s extend")
	})
}

func TestWorkReportsACanceledJobOnceItsHandlerHasReturned(t *testing.T) {
	withTimeline(t, WorkConfig{}, func(l *timeline) {
		l.deliver("a:slow")
		l.at(5.5)
		l.set(func() { l.lost = []string{"a:slow"} })
		l.at(20)
		l.want("6s interrupt a", "9s release a")
		l.wantNo("7s extend", "level=WARN")
	})
}

func TestWorkAbandonsAHandlerThatIgnoresACancel(t *testing.T) {
	withTimeline(t, WorkConfig{Concurrency: 1, Lease: 20 * time.Second}, func(l *timeline) {
		l.set(func() { l.lost = []string{"a:hang"} })
		l.deliver("a:hang")
		l.deliver("b:1s")
		l.at(60)
		l.want("1s extend a", "21s start b")
		l.wantNo("ack a", "release a")
	})
}

func TestWorkBoundsTheWaitAndTheTurnOfASuspect(t *testing.T) {
	withTimeline(t, WorkConfig{}, func(l *timeline) {
		l.deliver("a:hang")
		l.at(4)
		l.deliver("b:3s")
		l.deliverSuspect("s:hang", "10200")
		l.deliver("c:1s")
		l.at(10.1)
		l.want("4s exempt s", "7s ack b", "10s exempt s", "10s extend a")
		l.wantNo("start s", "start c", "exempt a")

		l.at(20.3)
		l.want("10.2s exempt a", "10.2s extend s", "10.2s start s", "20s exempt a", "20s extend s")
		l.wantNo("start c", "extend a", "exempt s")

		l.at(21)
		l.want("20.4s start c", "21s extend a s")
	})
}

func TestWorkReceivesAgainWhenASuspectEnds(t *testing.T) {
	withTimeline(t, WorkConfig{Lease: 10 * time.Second}, func(l *timeline) {
		l.deliver("a:hang")
		l.deliverSuspect("s:2500ms", "") // the turn is then two leases
		l.deliver("b:1s")
		l.at(30)
		l.want("20s start s", "22.5s ack s", "22.5s start b")
	})
}

func TestWorkStartsNoSuspectBeforeItsNeighboursAreExempt(t *testing.T) {
	withTimeline(t, WorkConfig{}, func(l *timeline) {
		l.deliver("a:hang")
		l.at(20)
		l.set(func() { l.extendsFail = true })
		l.deliverSuspect("s:1s", "10000")
		l.deliver("b:1s")
		l.at(60)
		l.want("50s release s")
		l.want("50s start b")
		l.wantNo("start s")
	})
}

func TestWorkExemptsTheJobsOfOtherWorkersDuringATurn(t *testing.T) {
	withTimeline(t, WorkConfig{Concurrency: 1}, func(l *timeline) {
		l.deliver("a:hang")
		l.at(5)
		ctx, stop := context.WithCancel(l.Context())
		var other sync.WaitGroup
		defer other.Wait()
		defer stop()
		other.Go(func() { _ = l.client.Work(ctx, WorkConfig{Queue: "other", Topic: "t"}, l.handle) })
		l.at(5.25)

		l.deliverSuspect("s:3s", "10000")
		l.at(8)
		l.mu.Lock()
		exempted := slices.Index(l.events, "5.3s exempt a")
		started := slices.IndexFunc(l.events, func(e string) bool { return strings.HasSuffix(e, "start s") })
		l.mu.Unlock()
		if exempted < 0 || started < exempted {
			l.Errorf("the neighbor was exempted at event %d, and the suspect started at %d", exempted, started)
		}
		l.wantNo("6s extend a", "7s extend a")
		l.at(12)
		l.want("11s extend a")
	})
}

func TestWorkReturnsAWaitingSuspect(t *testing.T) {
	for want, event := range map[string]func(*timeline){
		"2.5s release s": func(l *timeline) { l.stop() },
		"3s release s":   func(l *timeline) { l.set(func() { l.lost = []string{"s:1s"} }) },
	} {
		t.Run(want, func(t *testing.T) {
			withTimeline(t, WorkConfig{}, func(l *timeline) {
				l.deliver("a:5s")
				l.deliverSuspect("s:1s", "10000")
				l.at(2.5)
				event(l)
				l.at(20)
				l.want(want)
				l.wantNo("start s")
			})
		})
	}
}

func TestWorkStopCostsAJobNothing(t *testing.T) {
	withTimeline(t, WorkConfig{StopTimeout: 10 * time.Second}, func(l *timeline) {
		l.deliver("a:1h", "b:nack", "c:fail")
		l.at(0.25)
		l.stop()
		if err := <-l.result; err != nil {
			l.Fatal(err)
		}
		l.want("250ms exempt a b c", "2s nack c", "10s exempt a b", "10.25s release a")
		l.want("10.25s release b")
		l.wantNo("extend", "nack a", "nack b")
	})
}

func TestWorkStopRepeatsNoJobOfAQueueWithOneDelivery(t *testing.T) {
	withTimeline(t, WorkConfig{StopTimeout: 10 * time.Second}, func(l *timeline) {
		l.ready <- func(w http.ResponseWriter) {
			w.Header().Set("Skein-At-Most-Once", "true")
			fmt.Fprint(w, fakeJobs("a:1h", "b:nack"))
		}
		l.at(5)
		l.stop()
		l.at(20)
		l.want("14s extend a b", "15s nack a")
		l.want("15s nack b")
		l.wantNo("exempt", "release")
	})
}

func TestWorkLetsNoExtensionUndoAStop(t *testing.T) {
	withTimeline(t, WorkConfig{}, func(l *timeline) {
		l.set(func() { l.extendDelay = 500 * time.Millisecond })
		l.deliver("a:1h")
		l.at(1.2)
		l.stop()
		l.at(1.6)
		l.want("1.5s extend a", "1.5s exempt a")
	})
}

func TestWorkEndsAtTheLimitOfAbandonedHandlers(t *testing.T) {
	withTimeline(t, WorkConfig{Concurrency: maxAbandoned + 1, Lease: 10 * time.Second}, func(l *timeline) {
		canceled := slices.Repeat([]string{"a:hang"}, maxAbandoned-1)
		l.set(func() { l.lost = canceled })
		l.deliver(canceled...)
		l.deliver("b:hang")
		l.at(60)
		if len(l.result) > 0 {
			l.Fatalf("below the limit, Work returned %v", <-l.result)
		}

		l.deliver("a:hang")
		if err := <-l.result; !errors.Is(err, errTooManyAbandoned) {
			l.Fatalf("Work returned %v", err)
		}
		l.want("1m11s exempt b", "1m47s release b")
	})
}

func TestWorkBacksOff(t *testing.T) {
	withTimeline(t, WorkConfig{}, func(l *timeline) {
		l.deliver("a:3s", "b:429")
		l.at(0.5)
		l.deliver("c:1s") // to a receive that has begun before the pause
		l.at(2)
		l.deliver("d:1h")
		l.at(9.9)
		l.want("250ms release10s b", "500ms release c", "3s ack a")
		l.wantNo("start c", "start d")

		l.at(12)
		l.want("10.25s start d")
		l.deliver("e:429")
		l.at(14)
		l.set(func() { l.lost = []string{"d:1h"} })
		l.stop()
		if err := <-l.result; err != nil || time.Since(l.began) > 15*time.Second {
			l.Errorf("Work returned %v after %v", err, time.Since(l.began))
		}
	})
}

func TestTryHandlerReportsABackOff(t *testing.T) {
	got := TryHandler(t.Context(), Record{}, func(ctx context.Context, job *Job) error {
		return job.BackOff(ctx, NackOptions{Delay: time.Minute})
	})
	if got.Verdict != JobBackedOff || got.Delay != time.Minute {
		t.Errorf("the result is %+v", got)
	}
}
