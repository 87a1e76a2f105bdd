package consuming

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/core/topology"
)

// askFirst makes the next poll of consumer c at m start with the given leader.
func (m *clusterBroker) askFirst(leader int) {
	ses, err := m.session("c")
	if err != nil {
		m.t.Fatal(err)
	}
	var furthest proxy.Rotation
	for _, b := range m.r.brokers {
		if other, err := b.session("c"); err == nil {
			furthest = max(furthest, other.CurrentRotation())
		}
	}
	ses.ObserveRotation(furthest + furthest.Distance(topology.Ordinal(leader)))
}

// The consumer declines a response from partition 0 and then accepts one from partition 1. Whichever
// brokers the three requests go to, partition 0 must stay uncommitted (D6).
func TestImplicitCommitSkipsSupersededResponses(t *testing.T) {
	integration.Simulation(t)
	for _, accept := range []string{"commit", "goodbye", "poll"} {
		for route := range 27 {
			t.Run(fmt.Sprintf("%s/%d", accept, route), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newTestCluster(t)
					first, second, third := r.brokers[route/9], r.brokers[route/3%3], r.brokers[route%3]
					topic := r.topics.Create("t", 3)
					first.register("c", "g", earliest, "t")
					first.produce(topic, 0, "0")
					first.want(first.poll("c", "ack=none"), "t@0=0")
					first.produce(topic, 1, "1")
					second.askFirst(1)
					second.want(second.poll("c", "ack=none"), "t@0=1")
					if rep := third.do(t.Context(), "POST", "/v1/consumer/"+accept+"?consumerId=c", "", ""); rep.status >= 300 {
						t.Errorf("%d %s", rep.status, rep.body)
					}
					if accept == "commit" {
						third.poll("c") // must not fall back to the response before the committed one
					}
					r.expectOffset(topic, 0, 0)
					if accept != "poll" { // a poll may defer its commit: see DirectPollGrace
						r.expectOffset(topic, 1, 1)
					}
				})
			})
		}
	}
}

func TestReleaseThatABrokerMissed(t *testing.T) {
	for _, release := range []string{"poll", "commit"} {
		for entry := range 3 {
			r := newTestCluster(t)
			topic, b := r.topics.Create("t", 1), r.brokers[0]
			b.register("c", "g", earliest, "t")
			b.produce(topic, 0, "0")
			b.want(b.poll("c"), "t@0=0")
			restore := r.dropCallsTo(0)
			r.brokers[1].mustCall(204, release, "ack=none", "")
			restore()
			r.brokers[entry].commit("", "")
			r.expectOffset(topic, 0, 0)
		}
	}
}

func TestBareNackReachesTheLastResponse(t *testing.T) {
	for entry := range 3 {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		r.brokers[0].register("c", "g", earliest, "t")
		r.brokers[0].produce(topic, 0, "0")
		r.brokers[0].want(r.brokers[0].poll("c"), "t@0=0")
		b := r.brokers[1]
		b.produce(topic, 1, "1")
		b.want(b.poll("c"), "t@0=1")
		r.brokers[entry].mustCall(204, "nack", "", `{"delay":"0"}`)
		b.mustCall(204, "commit", "", "")
		b.want(b.poll("c", "local=true"), "t@0=1")
	}
}

// Broker 0 misses the second poll, so it takes its own response for the last one.
func TestBareNackAfterABrokerMissedAPoll(t *testing.T) {
	for _, ack := range []string{"ack=none", ""} {
		for entry := range 3 {
			t.Run(fmt.Sprintf("%s/%d", ack, entry), func(t *testing.T) {
				r := newTestCluster(t)
				topic, old, b := r.topics.Create("t", 3), r.brokers[0], r.brokers[1]
				old.register("c", "g", earliest, "t")
				old.produce(topic, 0, "0")
				old.want(old.poll("c"), "t@0=0")
				b.produce(topic, 1, "1")
				restore := r.dropCallsTo(0)
				b.want(b.poll("c", ack), "t@0=1")
				restore()
				r.brokers[entry].mustCall(204, "nack", "", `{"delay":"0"}`)
				b.want(b.poll("c", "local=true"), "t@0=1")
				if ack != "" && entry != 0 && old.listed("g")[0].Retries != 0 {
					t.Error("the superseded response was nacked")
				}
			})
		}
	}
}

func TestPartialCommitAfterABrokerMissedARelease(t *testing.T) {
	r := newTestCluster(t)
	topic, b := r.topics.Create("t", 1), r.brokers[0]
	b.register("c", "g", earliest, "t")
	b.produce(topic, 0, "0")
	b.want(b.poll("c"), "t@0=0")
	restore := r.dropCallsTo(0)
	r.brokers[1].mustCall(204, "commit", "ack=none", "")
	restore()
	r.brokers[2].mustCall(409, "commit", "", `{"positions":[{"topic":"t","partition":0,"offset":1}]}`)
	r.expectOffset(topic, 0, 0)
}
