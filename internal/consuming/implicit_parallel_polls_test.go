package consuming

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Published clients ask all brokers at the same time. Once that was seen each broker serves what it leads, without asking the others, and takes
// back nothing that another one has just handed out. One that asks a single broker again gets everything there.
func TestPollsOfAllBrokersConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		r.brokers[0].register("c", "g", earliest, "t")
		waiting := make(chan reply)
		for _, b := range r.brokers[1:] {
			go func() { waiting <- b.poll("c", "wait=500ms") }()
		}
		synctest.Wait()
		r.brokers[0].poll("c")
		for range r.brokers[1:] {
			if rep := <-waiting; rep.status != 204 {
				t.Fatalf("a poll of nothing: %d", rep.status)
			}
		}
		asked := 0
		r.set(func() {
			r.fault = func(topology.Ordinal, string) error { asked++; return nil }
		})
		r.produceAll(topic, "v")
		first := r.brokers[0].poll("c").values(t)
		if len(first) != 1 || asked != 0 {
			t.Errorf("the broker that was asked last delivers %v after %d questions to others, want what it leads after none", first, asked)
		}
		all := first
		for range 3 {
			for _, b := range r.brokers {
				all = append(all, b.poll("c").values(t)...)
			}
		}
		slices.Sort(all)
		if len(all) != 3 || len(slices.Compact(all)) != 3 {
			t.Errorf("each record is to come once: %v", all)
		}
		time.Sleep(proxy.DirectPollGrace + proxy.DirectReportTTL)
		r.produceAll(topic, "w")
		all = nil
		for range 6 {
			all = append(all, r.brokers[0].poll("c").values(t)...)
		}
		if len(all) != 3 {
			t.Errorf("the only broker that is still asked delivers %v of 3 records", all)
		}
	})
}

// What a consumer was given and did not take (ack=none) is open no more, whichever broker it was given by: a goodbye that commits the last answer
// leaves it to others.
func TestLeaveCommitsTheLastResponseOnly(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 3)
	r.brokers[0].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "0")
	r.brokers[0].want(r.brokers[0].poll("c", "ack=none"), "t@0=0")
	r.brokers[1].produce(topic, 1, "1")
	var last []string
	for range 6 {
		if last = r.brokers[1].poll("c", "ack=none").values(t); slices.Equal(last, []string{"t@0=1"}) {
			break
		}
	}
	if !slices.Equal(last, []string{"t@0=1"}) {
		t.Fatalf("the last poll delivers %v", last)
	}
	if rep := r.brokers[1].do(t.Context(), "POST", "/v1/consumer/goodbye?consumerId=c", "", ""); rep.status != 200 {
		t.Fatalf("goodbye: %d %s", rep.status, rep.body)
	}
	if first, second := r.brokers[0].committed("g", topic, 0), r.brokers[1].committed("g", topic, 1); first != 0 || second != 1 {
		t.Errorf("committed are %d and %d, want 0 and 1: only the last answer is dealt with", first, second)
	}
}

// A process that is killed with an answer in hand and started again registers, and asks on. The broker that gave the answer may not have heard of
// that: it hears of it with the next request, and commits nothing.
func TestARegistrationThatDidNotArrive(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 3)
	r.brokers[1].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "0")
	r.brokers[0].want(r.brokers[0].poll("c"), "t@0=0")
	r.set(func() {
		r.fault = func(to topology.Ordinal, name string) error {
			if to == 0 && name == "consumers/register" {
				return errors.New("lost")
			}
			return nil
		}
	})
	r.quiet("c")
	r.brokers[1].register("c", "g", earliest, "t")
	var got []string
	for range 4 {
		got = append(got, r.brokers[1].poll("c").values(t)...)
	}
	if !slices.Equal(got, []string{"t@0=0"}) {
		t.Errorf("after it has registered again the consumer is given %v, want what it had and may have lost, once", got)
	}
}

// A broker that is cut off cannot tell the others of a registration, and the consumer may ask them next: so it takes none.
func TestRegistrationAtABrokerThatIsCutOff(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.brokers[0].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "0")
	r.brokers[0].want(r.brokers[0].poll("c"), "t@0=0") // and the process is killed
	r.set(func() { r.down[2] = true })
	const again = "/v1/consumer/register?consumerId=c&group=g&topic=t&onNewGroup=" + earliest
	if rep := r.brokers[2].do(t.Context(), "PUT", again, "", ""); rep.status != 503 || rep.header.Get("Retry-After") == "" {
		t.Errorf("a broker that reaches nobody answers a registration %d %s", rep.status, rep.body)
	}
	if rep := r.brokers[1].do(t.Context(), "PUT", again, "", ""); rep.status != 200 {
		t.Errorf("without one of three brokers a registration is answered %d %s", rep.status, rep.body)
	}
	r.brokers[0].want(r.brokers[0].poll("c"), "t@0=0")
	if rep := r.brokers[2].poll("other"); rep.status != 503 {
		t.Errorf("a broker that reaches nobody says of a consumer that it does not know %d %s", rep.status, rep.body)
	}
}

// A broker that was away while a consumer registered again, and handed on what the process before was given, asks the others before it takes that
// for dealt with.
func TestRegistrationWhileABrokerWasDown(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.brokers[0].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "0")
	r.brokers[2].want(r.brokers[2].poll("c"), "t@0=0") // and the process is killed
	r.set(func() { r.down[2] = true })
	r.brokers[1].register("c", "g", earliest, "t")
	r.set(func() { r.down[2] = false })
	r.brokers[2].want(r.brokers[2].poll("c"), "t@0=0")
}

// A broker that was stopped for a while carries out a registration that its client has given up, and the consumer has polled elsewhere since. What it was
// given comes again, so a commit of that does not say that it is done.
func TestDelayedRegistration(t *testing.T) {
	for polled := range 2 { // 0 leads, 1 hands on
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		r.brokers[0].register("c", "g", earliest, "t")
		r.brokers[0].produce(topic, 0, "0")
		r.brokers[polled].want(r.brokers[polled].poll("c", "ack=none"), "t@0=0")
		r.brokers[2].register("c", "g", earliest, "t")
		if status := r.brokers[polled].commit("", ""); status != 409 {
			t.Errorf("a commit of what comes again is answered %d", status)
		}
		r.brokers[polled].want(r.brokers[polled].poll("c", "ack=none"), "t@0=0")
		if status := r.brokers[polled].commit("", ""); status != 204 {
			t.Errorf("the commit after that is answered %d", status)
		}
		if got := r.brokers[0].committed("g", topic, 0); got != 1 {
			t.Errorf("committed up to %d", got)
		}
	}
}

// A consumer whose requests go to brokers at random, as through a service before them, polls another one than before. It is
// given what comes at once where it names answers, and soon where it does not; and nothing twice.
func TestPollElsewhereThanBefore(t *testing.T) {
	for _, acks := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			r := newTestCluster(t)
			topic := r.topics.Create("t", 1)
			r.brokers[0].register("c", "g", earliest, "t")
			r.brokers[0].produce(topic, 0, "1")
			ack := func(rep reply) []string {
				if acks {
					return []string{"wait=20s", "ack=" + rep.header.Get(pollIDHeader)}
				}
				return []string{"wait=20s"}
			}
			rep := r.brokers[0].poll("c", "wait=1s")
			r.brokers[0].want(rep, "t@0=1")
			for i, value := range []string{"2", "3", "4", "5"} {
				other := r.brokers[1+i%2]
				done := make(chan reply)
				go func() { done <- other.poll("c", ack(rep)...) }()
				time.Sleep(10 * time.Millisecond)
				produced := time.Now()
				r.brokers[0].produce(topic, 0, value)
				rep = <-done
				if got := rep.values(t); len(got) != 1 || got[0][len("t@0="):] != value {
					t.Errorf("acks %v: broker %d delivers %v, want %s", acks, other.self, got, value)
				}
				took := time.Since(produced)
				if limit := proxy.DirectPollGrace; acks && took > 0 || took > limit {
					t.Errorf("acks %v: the record came after %v", acks, took)
				}
			}
		})
	}
}

// One that asks each broker itself without acks, and works longer through one answer than DirectPollGrace, is neither given that again
// through a poll of another broker that was waiting all the time, nor taken to have dealt with it.
func TestSlowPollsOfEachBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		r.brokers[0].register("c", "g", earliest, "t")
		waiting := make(chan reply)
		go func() { waiting <- r.brokers[1].poll("c", "wait=10s") }()
		synctest.Wait()
		r.brokers[0].poll("c") // and this one, from now on
		time.Sleep(time.Second)
		r.brokers[0].produce(topic, 0, "1")
		rep := r.brokers[0].poll("c")
		if rep.status == 204 { // the one that waits was faster
			rep = <-waiting
			r.brokers[1].want(rep, "t@0=1")
			return
		}
		r.brokers[0].want(rep, "t@0=1")
		if rep := <-waiting; rep.status != 204 {
			t.Errorf("the poll that waits is given %v", rep.values(t))
		}
		r.brokers[0].flush()
		if got := r.brokers[0].committed("g", topic, 0); got != 0 {
			t.Errorf("committed up to %d", got)
		}
		r.brokers[0].poll("c")
		r.brokers[0].flush()
		if got := r.brokers[0].committed("g", topic, 0); got != 1 {
			t.Errorf("committed up to %d", got)
		}
	})
}
