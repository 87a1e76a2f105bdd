package push

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/memnet"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues"
)

// rig is a Service in a synctest bubble, with a receiver and a model of queues that have one partition.
// A record's value is its offset.
type rig struct {
	*Service
	t *testing.T

	mu              sync.Mutex
	queues          map[string]*modelQueue
	respond         func(offset int) int // a status or one of the faults below
	requests        []time.Time
	active, busiest int
	denial          error
	retryAfter      string                   // of a 429
	responseTime    map[string]time.Duration // by path; the default is 10 ms
	authorization   string                   // of the last request
	commitTime      time.Duration
	commits         int
	stalled         chan struct{} // if set, settlements wait until it is closed
}

const (
	hang = -iota - 1
	reset
	refuse
)

type modelQueue struct {
	topology.Queue
	jobs []job
}

type job struct {
	state      string // "", "leased", "acked", "dead" or "canceled"
	due        time.Time
	deliveries int
}

func newRig(t *testing.T, settings string, respond func(offset int) int) *rig {
	hooks, err := load(t, testFile+settings, testSecret)
	if err != nil {
		t.Fatal(err)
	}
	r, network := &rig{t: t, queues: map[string]*modelQueue{}, respond: respond, retryAfter: "40"}, &memnet.Network{}
	r.responseTime = map[string]time.Duration{}
	listener, err := network.Listen("127.0.0.1:80")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: r}
	go func() { _ = server.Serve(listener) }()
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.respond(-1) == refuse {
			r.requests = append(r.requests, time.Now())
			return nil, &net.OpError{Op: "dial", Addr: listener.Addr(), Err: syscall.ECONNREFUSED}
		}
		return network.Dial(ctx, "127.0.0.1", addr)
	}
	for _, w := range hooks {
		w.transport.DialContext = dial
	}
	r.Service = New(Config{Webhooks: hooks, Queues: r, ChangeQueue: r.ChangeQueue, Authorize: r.authorize})
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(t.Context()) })
	t.Cleanup(func() {
		running.Wait()
		_ = server.Close()
		for name, w := range hooks {
			if len(w.slots)+len(w.unsettled) > 0 {
				t.Errorf("%s still has %d requests, and %d results to store", name, len(w.slots), len(w.unsettled))
			}
		}
	})
	return r
}

func (r *rig) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, _ := io.ReadAll(req.Body)
	offset, _ := strconv.Atoi(string(body))
	r.mu.Lock()
	status := r.respond(offset)
	r.requests, r.active = append(r.requests, time.Now()), r.active+1
	r.busiest = max(r.busiest, r.active)
	r.authorization = req.Header.Get("Authorization")
	responseTime := cmp.Or(r.responseTime[req.URL.Path], 10*time.Millisecond)
	r.mu.Unlock()
	defer r.locked(func() { r.active-- })
	wait.Sleep(req.Context(), responseTime)
	switch status {
	case hang:
		<-req.Context().Done()
	case reset:
		panic(http.ErrAbortHandler)
	case http.StatusTooManyRequests:
		w.Header().Set("Retry-After", r.retryAfter)
		fallthrough
	default:
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
	}
}

func (r *rig) authorize(*topology.Queue, *core.PushOwner, string) (err error) {
	r.locked(func() { err = r.denial })
	return err
}

func (r *rig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// add appends n records to a queue, which it creates if necessary.
func (r *rig) add(name string, maxDeliveries, n int) {
	r.locked(func() {
		if r.queues[name] == nil {
			r.queues[name] = &modelQueue{Queue: topology.Queue{Name: name, ID: uuid.NewSHA1(uuid.Nil, []byte(name))}}
		}
		q := r.queues[name]
		q.Push, q.MaxDeliveries, q.jobs = "hook", maxDeliveries, append(q.jobs, make([]job, n)...)
	})
}

// count returns how many jobs of a queue are in a state.
func (r *rig) count(name, state string) (n int) {
	r.locked(func() {
		for _, j := range r.queues[name].jobs {
			if j.state == state {
				n++
			}
		}
	})
	return n
}

// respondAfter sets the response time of the webhook "hook".
func (r *rig) respondAfter(d time.Duration) {
	r.locked(func() { r.responseTime[r.Webhooks["hook"].url.Path] = d })
}

// commit waits as a change to a ledger does.
func (r *rig) commit() {
	r.mu.Lock()
	r.commits++
	d := r.commitTime
	r.mu.Unlock()
	time.Sleep(d)
}

// after lets time pass, and checks the counts of a queue.
func (r *rig) after(d time.Duration, name string, acked, dead int) {
	r.t.Helper()
	time.Sleep(d)
	count := map[string]int{}
	r.locked(func() {
		for _, j := range r.queues[name].jobs {
			count[j.state]++
		}
	})
	if count["acked"] != acked || count["dead"] != dead {
		r.t.Fatalf("after %v: %v, want %d acked and %d dead", d, count, acked, dead)
	}
}

func (r *rig) Led() (led []queues.Led) {
	r.locked(func() {
		for _, q := range r.queues {
			led = append(led, queues.Led{Queue: q.Queue, Topic: topology.Topic{Name: "t"}, Partitions: []topology.Partition{0}})
		}
	})
	return led
}

func (r *rig) ChangeQueue(_ context.Context, _ core.Caller, c core.QueueChange) (_ topology.Queue, _ bool, err error) {
	r.locked(func() { r.queues[c.Name].Paused = string(c.Settings) == `{"paused":true}` })
	return topology.Queue{}, false, nil
}

func (r *rig) Lease(ctx context.Context, _ core.Caller, req *core.LeaseRequest) (func(), error) {
	p := &req.Partitions[0]
	r.locked(func() {
		q := r.queues[req.Queue]
		for i := range q.jobs {
			j := &q.jobs[i]
			if j.state == "leased" && !j.due.After(time.Now()) {
				r.t.Errorf("the lease of record %d has expired", i)
			}
			if q.Paused || j.state != "" || j.due.After(time.Now()) || len(p.Runs) == req.MaxRecords {
				continue
			}
			*j = job{"leased", time.Now().Add(req.Lease), j.deliveries + 1}
			var b recordbatch.Builder
			b.Reset(0)
			b.SetCompression(false)
			b.Append(&recordbatch.Record{Value: []byte(strconv.Itoa(i))})
			batch, at := b.Seal(nil), topology.Offset(i)
			recordbatch.SetPosition(batch, at, 1)
			p.Batches, p.Runs = append(p.Batches, batch), append(p.Runs, core.LeasedRun{From: at, To: at + 1, Deliveries: j.deliveries})
		}
	})
	if len(p.Runs) > 0 {
		r.commit()
	}
	return func() {}, ctx.Err()
}

func (r *rig) SettleOffsets(_ context.Context, _ core.Caller, name string, _ core.LeaseHolder, partitions []core.PartitionSettlement) {
	var stalled chan struct{}
	r.locked(func() { stalled = r.stalled })
	if stalled != nil {
		<-stalled
	}
	defer r.commit()
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, p := range partitions {
		isLost := func(run core.SettledRun) bool { return r.queues[name].jobs[run.From].state != "leased" }
		if slices.ContainsFunc(p.Runs, isLost) {
			partitions[i].Err = core.ErrLeaseLost
			continue
		}
		for _, run := range p.Runs {
			j := &r.queues[name].jobs[run.From]
			if j.state, j.due = "", time.Now(); run.Delay != nil {
				j.due = j.due.Add(*run.Delay)
			}
			switch {
			case run.Verdict == core.VerdictAck:
				j.state = "acked"
			case run.Verdict == core.VerdictRelease:
				j.deliveries--
			case j.deliveries >= r.queues[name].MaxDeliveries:
				j.state = "dead"
			default:
				j.due = j.due.Add(time.Second)
			}
		}
	}
}

func always(status int) func(int) int { return func(int) int { return status } }

func TestOutageDeadLettersNothing(t *testing.T) {
	integration.Simulation(t)
	for _, c := range []struct {
		status, records, maxDeliveries int
		reason                         string
	}{
		{refuse, 1, 1, "cannot connect: connection refused"}, {refuse, 100, 1, "cannot connect: connection refused"},
		{hang, 1, 1, "no response: timeout after 15s"}, {hang, 3, 1, "timeout"}, {hang, 100, 1, "timeout"},
		{reset, 100, 1, "no response: the connection was closed"},
		{502, 1, 1, "status 502 Bad Gateway"}, {502, 100, 1, "502"}, {504, 7, 1, "504"}, {503, 100, 1, "503"}, {429, 100, 1, "429"},
		{500, 1, 1, "500"}, {500, 4, 5, "500"}, {500, 100, 1, "500"}, {404, 3, 1, "404"}, {404, 100, 1, "404"},
	} {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("%+v", c)
			r := newRig(t, "", always(c.status))
			r.add("q", c.maxDeliveries, c.records)
			r.after(time.Minute, "q", 0, 0)
			r.locked(func() { r.requests, r.busiest = nil, 0 })
			r.after(4*time.Minute, "q", 0, 0)
			r.locked(func() {
				if r.respond = always(204); c.records >= tripAfter && (r.busiest > 1 || len(r.requests) > 12) || len(r.requests) == 0 {
					t.Errorf("%d requests in four minutes, up to %d at a time", len(r.requests), r.busiest)
				}
			})
			if got := r.Status(r.Led()[0].Queue, nil, "t").PushError; !strings.Contains(got, c.reason) || strings.Contains(got, "127.") {
				t.Errorf("push error %q, want %q", got, c.reason)
			}
			r.after(maxBackoff+20*time.Second, "q", c.records, 0)
		})
	}
}

// Bad records at the head of the queue neither block the rest nor are retried forever.
func TestBadRecordsAreDeadLettered(t *testing.T) {
	integration.Simulation(t)
	for _, status := range []int{400, 500, 502, hang} {
		for _, bad := range []int{1, 20} {
			synctest.Test(t, func(t *testing.T) {
				t.Logf("%d records with status %d", bad, status)
				r := newRig(t, "", func(offset int) int {
					if offset < bad {
						return status
					}
					return 200
				})
				r.add("q", 3, bad)
				for range 60 {
					r.add("q", 3, 1)
					time.Sleep(20 * time.Second)
				}
				r.after(2*time.Minute, "q", 60, bad)
			})
		}
	}
}

func TestLoneRejectedRecordUsesUpItsDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", always(422))
		r.add("q", 8, 1)
		if r.after(time.Minute, "q", 0, 1); len(r.requests) != 8 {
			t.Errorf("%d requests, want 8", len(r.requests))
		}
	})
}

func TestRetryAfterAndGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		statuses := []int{429, 410, 200}
		var r *rig
		r = newRig(t, "", func(int) int { return statuses[len(r.requests)] })
		r.add("q", 1, 1)
		r.after(3*time.Minute, "q", 0, 0)
		r.locked(func() {
			if q := r.queues["q"]; !q.Paused || len(r.requests) != 2 || r.requests[1].Sub(r.requests[0]).Truncate(time.Second) != 40*time.Second {
				t.Errorf("paused: %v; requests: %v", q.Paused, r.requests)
			}
			r.queues["q"].Paused = false
		})
		r.after(time.Second, "q", 1, 0)
	})
}

func TestQueuesShareTheConcurrencyOfTheirWebhook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "    concurrency: 2", always(200))
		for _, idle := range []string{"q1", "q2", "q3"} {
			r.add(idle, 1, 0)
		}
		r.add("q-large", 1, 1000)
		r.add("q-small", 1, 10)
		r.add("unlisted", 1, 10)
		r.after(time.Second, "q-small", 10, 0)
		r.after(10*time.Second, "q-large", 1000, 0)
		r.after(0, "unlisted", 0, 0)
		led := r.Led()
		unlisted := led[slices.IndexFunc(led, func(l queues.Led) bool { return l.Queue.Name == "unlisted" })].Queue
		if got := r.Status(unlisted, nil, "t").PushError; r.busiest != 2 || !strings.Contains(got, "webhooks-file") {
			t.Errorf("%d requests at a time, want 2; error of the unlisted queue: %q", r.busiest, got)
		}
	})
}

func TestWaitingForASlotCountsNoDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "    concurrency: 1", always(200))
		r.locked(func() { r.commitTime = time.Millisecond }) // so that all queues lease for the same slot
		r.respondAfter(12 * time.Second)
		for i := range 5 {
			r.add(fmt.Sprint("q", i), 1, 3)
		}
		time.Sleep(200 * time.Second)
		for i := range 5 {
			r.after(0, fmt.Sprint("q", i), 3, 0)
		}
	})
}

// failing responds with a status to the records that isBad selects, and accepts the others.
func failing(status int, isBad func(offset int) bool) func(int) int {
	return func(offset int) int {
		if isBad(offset) {
			return status
		}
		return http.StatusNoContent
	}
}

func TestRejectedRecordsDelayNoOthers(t *testing.T) {
	for _, status := range []int{400, 402, 409, 412, 422, 451} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "", failing(status, func(offset int) bool { return offset < 100 }))
			r.add("q", 3, 150)
			r.after(time.Second, "q", 50, 0)
			r.after(time.Minute, "q", 50, 100) // although no other record follows
		})
	}
}

func TestRejectingATenthAtMostDoublesTheTime(t *testing.T) {
	integration.Simulation(t)
	const records = 2000
	timeGoodRecords := func(status, good int) (elapsed time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			done := make(chan struct{})
			respond := failing(status, func(offset int) bool { return offset%10 == 0 })
			accepted := 0
			r := newRig(t, "    concurrency: 1", func(offset int) int { // slow enough for all retries to compete
				status := respond(offset)
				if offset >= 0 && status == http.StatusNoContent {
					accepted++
					if accepted == good {
						close(done)
					}
				}
				return status
			})
			r.add("q", 5, records)
			select {
			case <-done:
			case <-time.After(time.Hour):
			}
			elapsed = time.Since(began)
		})
		return elapsed
	}
	baseline := timeGoodRecords(http.StatusNoContent, records)
	for _, status := range []int{400, 404, 422, 500} {
		elapsed := timeGoodRecords(status, records*9/10)
		t.Logf("status %d: %v, against %v without rejections", status, elapsed, baseline)
		if elapsed > 2*baseline {
			t.Errorf("status %d more than doubles the time", status)
		}
	}
}

func TestRetriesOfBadRecordsAreNoOutage(t *testing.T) {
	for _, status := range []int{422, 404, 500, reset} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "", failing(status, func(offset int) bool { return offset < 100 && offset%10 == 0 }))
			r.add("q", 100, 100)
			r.after(30*time.Second, "q", 90, 0)
			r.add("q", 100, 50)
			r.after(time.Second, "q", 140, 0)
		})
	}
}

func TestProbesFindGoodRecordsBehindBadOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", failing(500, func(offset int) bool { return offset < 100 }))
		r.add("q", 100, 150)
		r.after(15*time.Second, "q", 50, 0)

		r.add("q-quiet", 100, 10)
		r.after(5*time.Minute, "q-quiet", 0, 0)
		r.locked(func() { r.respond = failing(500, func(offset int) bool { return offset < 10 }) })
		r.add("q-quiet", 100, 1)
		r.after(time.Second, "q-quiet", 1, 0)
	})
}

func TestReceiverThatRejectsEverythingDeadLettersNothing(t *testing.T) {
	for _, c := range []struct{ status, records int }{{400, 1}, {400, 9}, {400, 50}, {401, 9}, {403, 9}, {409, 1}, {409, 50}, {415, 2}, {422, 9}} {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("%+v", c)
			r := newRig(t, "", always(204))
			r.add("q", 2, 1)
			r.after(time.Second, "q", 1, 0)
			r.locked(func() { r.respond = always(c.status) })
			r.add("q", 2, c.records)
			r.after(5*time.Minute, "q", 1, 0)
			r.locked(func() { r.respond = always(204) })
			r.after(maxBackoff+time.Second, "q", 1+c.records, 0)
		})
	}
}

func TestMoreBadRecordsThanTheBreakerRemembers(t *testing.T) {
	b := breaker{failures: map[uuid.UUID]failure{}}
	var left []uuid.UUID
	for range 3 * maxFailures {
		left = append(left, uuid.New())
	}
	for range 6 {
		left = slices.DeleteFunc(left, func(id uuid.UUID) bool {
			return b.end(b.begin(id, true), result{class: rejected, status: 400}).Verdict == core.VerdictNack
		})
		b.end(b.begin(uuid.Nil, true), result{class: accepted})
	}
	if len(left) > 0 {
		t.Errorf("%d records were never dead-lettered", len(left))
	}
}

// Enough records fail to trip the breaker, whose probe must not wait for the Retry-After again.
func TestRetryAfterIsWaitedForOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", always(429))
		r.retryAfter = "600"
		r.add("q", 1, 50)
		time.Sleep(time.Second)
		r.locked(func() { r.respond = always(204) })
		r.after(598*time.Second, "q", 0, 0)
		r.after(5*time.Second, "q", 50, 0)
	})
}

func TestRetryAfterHoldsTheWholeWebhook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", always(429))
		r.retryAfter = "600"
		r.add("q", 1, 1)
		time.Sleep(time.Second)
		r.locked(func() { r.respond = always(204) })
		r.add("q", 1, 5)
		r.add("q-other", 1, 5)
		r.after(598*time.Second, "q", 0, 0)
		r.after(0, "q-other", 0, 0)
		r.after(3*time.Second, "q", 6, 0)
		r.after(0, "q-other", 5, 0)
	})
}

func TestRevocationStopsThePush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", always(204))
		r.add("q", 1, 1)
		r.after(time.Second, "q", 1, 0)
		r.locked(func() { r.denial = topology.ErrForbidden })
		r.add("q", 1, 5)
		r.after(5*time.Minute, "q", 1, 0)
		if got := r.Status(r.Led()[0].Queue, nil, "t").PushError; got != topology.ErrForbidden.Error() {
			t.Errorf("the push error is %q", got)
		}
		r.locked(func() { r.denial = nil })
		r.after(time.Second, "q", 6, 0)
	})
}

func TestProxy(t *testing.T) {
	if _, err := load(t, testFile+"    proxy: user:secret@127.0.0.1:3128", testSecret); err == nil || strings.Contains(err.Error(), "user:secret") {
		t.Errorf("a proxy without a scheme gave %v", err)
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !req.URL.IsAbs() || req.Header.Get("Proxy-Authorization") == "" {
			w.WriteHeader(http.StatusProxyAuthRequired)
		}
	}))
	defer proxy.Close()
	hooks, err := load(t, testFile+"    proxy: http://user:secret@"+proxy.Listener.Addr().String(), testSecret)
	if err != nil {
		t.Fatal(err)
	}
	hooks["hook"].url.Host = proxy.Listener.Addr().String() // a direct request gets 407
	if r := hooks["hook"].post(t.Context(), &message{header: http.Header{}}, &credentials{}); r.class != accepted {
		t.Errorf("got %+v", r)
	}
}

func TestProxyFailuresNameTheProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusProxyAuthRequired)
	}))
	defer proxy.Close()
	hooks, err := load(t, testFile+"    proxy: "+proxy.URL, testSecret)
	if err != nil {
		t.Fatal(err)
	}
	hook := hooks["hook"]
	hook.url.Scheme = "https"
	hook.url.Host = proxy.Listener.Addr().String()
	expect := func(reason string) {
		t.Helper()
		r := hook.post(t.Context(), &message{header: http.Header{}}, &credentials{})
		if r.class != unavailable || r.reason != reason {
			t.Errorf("got %+v, want %q", r, reason)
		}
	}
	expect("cannot connect: the proxy responded with status 407 Proxy Authentication Required")
	proxy.Close()
	expect("cannot connect to the proxy: connection refused")
}

func TestProxyPasswordIsNotTakenForAHost(t *testing.T) {
	for _, password := range []string{"12/secret", "12?secret", "12#secret", "/secret", "%secret"} {
		_, err := load(t, testFile+"    proxy: http://user:"+password+"@127.0.0.1:3128", testSecret)
		if err == nil || !strings.Contains(err.Error(), "percent-encode") || strings.Contains(err.Error(), password) {
			t.Errorf("the password %q gave %v", password, err)
		}
	}
}
