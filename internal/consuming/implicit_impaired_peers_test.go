package consuming

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestPollsCallAnImpairedPeerOnlyForItsResponse(t *testing.T) {
	const impaired = 1
	r := newTestCluster(t, func(cfg *testConfig) {
		cfg.Impaired = func(o topology.Ordinal) bool { return o == impaired }
	})
	topic := r.topics.Create("t", 3)
	r.lead(impaired, 2)
	r.brokers[0].mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest", "")
	calls := 0
	r.set(func() {
		r.fault = func(to topology.Ordinal, name string) error {
			if to == impaired && name == "consumers/settle" {
				calls++
			}
			return nil
		}
	})
	wantCalls := func(after string, want int) {
		t.Helper()
		r.set(func() {
			if calls != want {
				t.Errorf("%s made %d calls to the impaired peer, want %d", after, calls, want)
			}
			calls = 0
		})
	}

	leader, offset := r.brokers[2], 0
	polls := []struct{ at, calls int }{{0, 1}, {0, 0}, {impaired, 0}, {0, 1}, {0, 0}, {2, 0}}
	for i, poll := range polls {
		b := r.brokers[poll.at]
		if b == leader { // a direct response would keep the next proxied poll away for a while
			b.want(b.poll("c"))
		} else {
			leader.produce(topic, 2, "1")
			b.want(b.poll("c"), fmt.Sprintf("t@%d=1", offset))
			offset++
		}
		wantCalls(fmt.Sprintf("poll %d", i), poll.calls)
	}
	r.brokers[0].mustCall(http.StatusNoContent, "commit", "", "")
	wantCalls("the commit", 1)
}

func TestExplicitPollsReleaseWithoutAnImpairedPeer(t *testing.T) {
	const impaired = 0
	r := newTestCluster(t, func(cfg *testConfig) {
		cfg.Impaired = func(o topology.Ordinal) bool { return o == impaired }
	})
	topic := r.topics.Create("t", 1)
	proxy := r.brokers[1]
	proxy.mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest&ackMode=explicit", "")
	r.set(func() {
		r.fault = func(to topology.Ordinal, name string) error {
			if to == impaired && name == "consumers/settle" {
				t.Error("a poll waited for the impaired peer to release its response")
			}
			return nil
		}
	})
	r.brokers[impaired].produce(topic, 0, "1")
	for range 2 { // it still leads the partition, and redelivers the unacknowledged record
		proxy.want(proxy.poll("c", "ack=none"), "t@0=1")
	}
}
