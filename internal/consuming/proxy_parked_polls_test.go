package consuming

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// At the tail a poll goes on with what waits at the other brokers, instead of asking each of them anew.
func TestPollsAtTheTailStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		asked := map[topology.Ordinal]int{}
		r.set(func() {
			r.fault = func(to topology.Ordinal, name string) error {
				if name == "/v1/consumer/poll" {
					asked[to]++
				}
				return nil
			}
		})
		r.brokers[0].register("c", "g", earliest, "t")
		const rounds = 20
		ack := "ack=none"
		for i := range rounds {
			done := make(chan reply)
			go func() { done <- r.brokers[0].poll("c", "wait=5s", ack) }()
			time.Sleep(20 * time.Millisecond)
			r.brokers[1].produce(topic, 1, strconv.Itoa(i))
			rep := <-done
			r.brokers[0].want(rep, fmt.Sprintf("t@%d=%d", i, i))
			ack = "ack=" + rep.header.Get(pollIDHeader)
		}
		r.set(func() {
			// One is told of the ack and polled in each round; of the other one poll waits all the time.
			if asked[1] < rounds || asked[1] > 2*rounds+4 || asked[2] > 4 {
				t.Errorf("the broker with the records is asked %d times, the other one %d times", asked[1], asked[2])
			}
		})

		// Whoever does not come again leaves nothing that waits.
		time.Sleep(2 * proxy.ParkTimeout)
		ses, err := r.brokers[0].session("c")
		if err != nil {
			t.Fatal(err)
		}
		if n := len(ses.LongPolls()); n > 0 {
			t.Errorf("%d polls wait on", n)
		}
	})
}

// The response to an old poll may be as old, so a new request must not receive it.
func TestOldPollIsNotResumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		r.brokers[0].register("c", "g", earliest, "t")
		ses, err := r.brokers[0].session("c")
		if err != nil {
			t.Fatal(err)
		}
		var previous time.Time
		ack := "ack=none"
		for i := range 2 {
			done := make(chan reply)
			go func() { done <- r.brokers[0].poll("c", "wait=5s", ack) }()
			time.Sleep(proxy.MaxResumeAge)
			current := ses.LongPolls()[2]
			if !current.After(previous) {
				t.Errorf("poll %d did not send a new request to the idle broker", i)
			}
			previous = current
			r.brokers[1].produce(topic, 1, strconv.Itoa(i))
			ack = "ack=" + (<-done).header.Get(pollIDHeader)
		}
	})
}

// A late branch of the previous poll ends those of the current one, whose client must then ask again.
func TestInterruptedPollEndsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		r.brokers[0].register("c", "g", earliest, "t")
		done := make(chan reply)
		go func() { done <- r.brokers[0].poll("c", "wait=20s", "ack=none") }()
		synctest.Wait()

		late := url.Values{"consumerId": {"c"}, "ack": {"none"}, sequenceParam: {"1"}}
		request := httptest.NewRequestWithContext(httpd.WithPeer(t.Context(), 2), http.MethodPost, "/v1/consumer/poll?"+late.Encode(), nil)
		r.brokers[1].h.ServeHTTP(httptest.NewRecorder(), request)
		r.brokers[1].produce(topic, 1, "0")
		began := time.Now()
		response := <-done
		if waited := time.Since(began); response.status != http.StatusNoContent || waited > time.Second {
			t.Errorf("the poll has ended with %d after %v", response.status, waited)
		}
		r.brokers[0].want(r.brokers[0].poll("c", "wait=20s", "ack=none"), "t@0=0")
	})
}

// A poll of another broker that comes late, behind a newer one, does not give back what that has delivered.
func TestDelayedPollOfAnotherBroker(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.brokers[0].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "0")
	poll := func(n int, ack string) *http.Response {
		v := url.Values{"consumerId": {"c"}, "ack": {ack}, sequenceParam: {strconv.Itoa(n)}}
		req := httptest.NewRequestWithContext(httpd.WithPeer(context.Background(), 1), http.MethodPost, "/v1/consumer/poll?"+v.Encode(), nil)
		req.Header.Set("Accept", "application/json")
		rec := httptest.NewRecorder()
		r.brokers[0].h.ServeHTTP(rec, req)
		return rec.Result()
	}
	first := poll(7, "none")
	if first.StatusCode != 200 {
		t.Fatalf("poll: %s", first.Status)
	}
	for _, late := range []int{6, 7} {
		if rep := poll(late, "none"); rep.StatusCode != 204 || rep.Header.Get("Skein-Reason") != string(core.PollSuperseded) {
			t.Errorf("poll %d behind 7: %s %v", late, rep.Status, rep.Header)
		}
	}
	if rep := poll(8, first.Header.Get(pollIDHeader)); rep.Header.Get(ackHeader) != string(core.AckCommitted) {
		t.Errorf("the ack of poll 7: %v", rep.Header)
	}
}

// What a poll that was left waiting has read is not delivered once a later poll has given it back and delivered it.
func TestNoResponseOfAPollThatWasOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		r.brokers[0].register("c", "g", earliest, "t")
		got := map[string]int{}
		take := func(rep reply) (ack string) {
			for _, v := range rep.values(t) {
				got[v]++
			}
			if rep.header.Get(pollIDHeader) == "" {
				return "ack=none"
			}
			return "ack=" + rep.header.Get(pollIDHeader)
		}
		// At the tail, records of broker 2 come, and a poll is left waiting at broker 1.
		done := make(chan reply)
		go func() { done <- r.brokers[0].poll("c", "wait=5s", "ack=none") }()
		time.Sleep(20 * time.Millisecond)
		held := make(chan struct{})
		r.set(func() {
			r.late = func(to topology.Ordinal, name string) error {
				if to == 1 && name == "/v1/consumer/poll" {
					return errHeld
				}
				return nil
			}
			r.held = held
		})
		r.brokers[2].produce(topic, 2, "2")
		ack := take(<-done)
		r.brokers[1].produce(topic, 1, "1") // its answer is on the way for long
		synctest.Wait()
		r.set(func() { r.late, r.held = nil, nil })
		ack = take(r.brokers[0].poll("c", ack)) // asks one broker after the other, without a wait
		ack = take(r.brokers[0].poll("c", ack))
		ack = take(r.brokers[0].poll("c", ack))
		go func() { done <- r.brokers[0].poll("c", "wait=50ms", ack) }()
		synctest.Wait()
		close(held)
		take(<-done)
		wantOnce(t, got, 2)
	})
}

// The response of a parked poll can be released while it is in transit. The next poll must not relay it.
func TestReleasedResponseOfAParkedPollIsNotRelayed(t *testing.T) {
	for _, releasedBy := range []string{"ack=none", "another broker", "a repeated ack"} {
		t.Run(releasedBy, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { releaseResponseInTransit(t, releasedBy) })
		})
	}
}

func releaseResponseInTransit(t *testing.T, releasedBy string) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 3)
	entry := r.brokers[0]
	entry.register("c", "g", earliest, "t")
	ack := "ack=none"
	done := make(chan reply)
	poll := func() { done <- entry.poll("c", "wait=5s", ack) }
	pollAtTheTail := func(leader int) (id string) {
		go poll()
		time.Sleep(20 * time.Millisecond)
		r.brokers[leader].produce(topic, topology.Partition(leader), "earlier")
		id = (<-done).header.Get(pollIDHeader)
		entry.mustCall(http.StatusNoContent, "commit", "consumerId=c&ack="+id, "")
		return id
	}
	if id := pollAtTheTail(1); releasedBy == "a repeated ack" {
		ack = "ack=" + id
	}
	pollAtTheTail(2) // which parks a poll at broker 1

	inTransit := make(chan struct{})
	r.set(func() {
		r.held = inTransit
		r.late = func(to topology.Ordinal, name string) error {
			if to == 1 && name == "/v1/consumer/poll" {
				return errHeld
			}
			return nil
		}
	})
	r.brokers[1].produce(topic, 1, "later")
	synctest.Wait()
	r.set(func() { r.late = nil })
	if releasedBy == "another broker" {
		r.brokers[2].mustCall(http.StatusNoContent, "commit", "consumerId=c&ack=none", "")
	}
	go poll()
	synctest.Wait()
	close(inTransit)
	last := <-done
	entry.want(last, `t@1="later"`)
	entry.mustCall(http.StatusNoContent, "commit", "consumerId=c&ack="+last.header.Get(pollIDHeader), "")
}

func TestReleaseDoesNotDelayAWaitingPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		entry := r.brokers[0]
		entry.register("c", "g", earliest, "t")
		r.brokers[1].produce(topic, 1, "0")
		ahead := "ahead=" + entry.poll("c", "ack=none").header.Get(pollIDHeader)
		done := make(chan reply)
		go func() { done <- entry.poll("c", "wait=5s", "ack=none", ahead) }()
		synctest.Wait()
		entry.mustCall(http.StatusNoContent, "commit", "consumerId=c&ack=none", "")
		synctest.Wait()

		produced := time.Now()
		r.brokers[1].produce(topic, 1, "1")
		if rep := <-done; rep.status != http.StatusOK || time.Since(produced) > 0 {
			t.Errorf("got status %d after %v, want records at once", rep.status, time.Since(produced))
		}
	})
}

// A poll that was left waiting before it was sent does not come late and take back what the consumer was given through another broker.
func TestAPollThatIsNotSentYetIsNotLeftWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		r.brokers[0].register("c", "g", earliest, "t")
		r.set(func() {
			r.fault = func(to topology.Ordinal, name string) error { // that would end what it has left waiting
				if to == 0 && name == "/v1/consumer/poll" {
					return errors.New("it cannot be asked")
				}
				return nil
			}
			r.slow = func(from, to topology.Ordinal, r *http.Request) time.Duration {
				if from == 0 && to == 1 && r.URL.Query().Has("wait") {
					return 100 * time.Millisecond
				}
				return 0
			}
		})
		done := make(chan reply)
		go func() { done <- r.brokers[0].poll("c", "wait=5s", "ack=none") }()
		time.Sleep(20 * time.Millisecond)
		r.brokers[2].produce(topic, 2, "2")
		first := <-done
		r.brokers[1].produce(topic, 1, "1")
		second := r.brokers[2].poll("c", "wait=1s", "ack="+first.header.Get(pollIDHeader))
		r.brokers[2].want(second, "t@0=1")
		time.Sleep(200 * time.Millisecond) // by then it would have come
		third := r.brokers[2].poll("c", "ack="+second.header.Get(pollIDHeader))
		if got := third.header.Get(ackHeader); got != string(core.AckCommitted) {
			t.Errorf("the ack of what came through another broker: %q, and %s", got, third.body)
		}
	})
}

// An ack that waits behind a poll is not dropped when another poll comes meanwhile, which may have been sent long before it.
func TestAnAckCountsThoughAnotherPollHasCome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		r.brokers[0].register("c", "g", earliest, "t")
		r.brokers[0].produce(topic, 0, "0")
		first := r.brokers[1].poll("c", "ack=none")
		r.brokers[1].want(first, "t@0=0")
		ses, err := r.brokers[0].session("c")
		if err != nil {
			t.Fatal(err)
		}
		ses.Gate <- struct{}{} // a poll that reads
		done := make(chan reply)
		go func() { done <- r.brokers[2].poll("c", "ack="+first.header.Get(pollIDHeader)) }()
		synctest.Wait()
		ses.Group.Lock()
		ses.Polls++ // another one comes
		ses.Group.Unlock()
		<-ses.Gate
		if got := (<-done).header.Get(ackHeader); got != string(core.AckCommitted) {
			t.Errorf("the ack is %q", got)
		}
	})
}
