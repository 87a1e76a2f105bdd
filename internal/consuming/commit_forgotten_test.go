package consuming

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

// expireSessions times out every consumer at this broker alone, as a pause of the process would.
func (m *clusterBroker) expireSessions() {
	for _, ses := range m.s.members.Table.SessionsByID() {
		m.s.members.Table.ExpireSession(ses, time.Now().Add(time.Hour))
	}
}

// A commit without an ack succeeds exactly if it commits the last response (D3), whichever broker
// has forgotten the consumer. Broker 0 leads the partition.
func TestImplicitCommitAfterOneBrokerForgets(t *testing.T) {
	integration.Test(t)
	faults := map[string]func(*clusterBroker){
		"expiry":  (*clusterBroker).expireSessions,
		"restart": (*clusterBroker).open,
		"expiry and heartbeat": func(m *clusterBroker) {
			m.expireSessions()
			m.mustCall(http.StatusNoContent, "heartbeat", "", "")
		},
	}
	for name, forget := range faults {
		for _, ack := range []string{"", "ack=none"} {
			for i := range 2 * 3 * 3 {
				polled, forgets, commits := i/9, i/3%3, i%3
				t.Run(fmt.Sprintf("%s at %d, poll %s at %d, commit at %d", name, forgets, ack, polled, commits), func(t *testing.T) {
					r := newTestCluster(t)
					topic, b := r.topics.Create("t", 1), r.brokers[polled]
					b.mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest", "")
					b.produce(topic, 0, "1")
					b.mustCall(http.StatusOK, "poll", ack, "")
					forget(r.brokers[forgets])
					if forgets == 0 || forgets == polled {
						for range 2 { // a retry does not turn the failure into a success
							r.brokers[commits].mustCall(http.StatusConflict, "commit", "", "")
						}
						r.brokers[forgets].mustCall(http.StatusNoContent, "heartbeat", "", "")
						b.want(b.poll("c"), "t@0=1")
					}
					for range 2 {
						r.brokers[commits].mustCall(http.StatusNoContent, "commit", "", "")
					}
					if got := r.brokers[0].committed("g", topic, 0); got != 1 {
						t.Errorf("committed offset = %d, want 1", got)
					}
				})
			}
		}
	}
}

func TestImplicitCommitWithNothingToCommit(t *testing.T) {
	r := newTestCluster(t)
	r.topics.Create("t", 1)
	b := r.brokers[1]
	register := func() { b.mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest", "") }
	for _, step := range []func(){
		register,
		func() { b.poll("c") },
		func() { b.mustCall(http.StatusNoContent, "commit", "ack=none", "") },
		func() {
			b.expireSessions()
			b.mustCall(http.StatusConflict, "commit", "", "")
			register()
		},
	} {
		step()
		for _, m := range r.brokers {
			m.mustCall(http.StatusNoContent, "commit", "", "")
		}
	}
}

// A commit without a lease releases the records, so its retry has nothing left to commit.
func TestImplicitCommitRetriedAfterLeaseLoss(t *testing.T) {
	for i := range 2 * 3 {
		polled, commits := i/3, i%3
		t.Run(fmt.Sprintf("poll at %d, commit at %d", polled, commits), func(t *testing.T) {
			r := newTestCluster(t)
			topic, b := r.topics.Create("t", 1), r.brokers[polled]
			b.mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest", "")
			b.produce(topic, 0, "1")
			b.want(b.poll("c"), "t@0=1")
			r.set(func() { r.brokers[0].unleased = true })
			if got := r.brokers[commits].do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c", "", ""); got.status < 500 {
				t.Fatalf("commit without a lease: status = %d, want a transient error", got.status)
			}
			r.set(func() { r.brokers[0].unleased = false })
			r.brokers[commits].mustCall(http.StatusConflict, "commit", "", "")
			b.want(b.poll("c"), "t@0=1")
			r.brokers[commits].mustCall(http.StatusNoContent, "commit", "", "")
		})
	}
}

func TestImplicitCommitReportsRejectedPartitionsAtEveryBroker(t *testing.T) {
	for i := range 2 * 3 {
		polled, commits := i/3, i%3
		r := newTestCluster(t)
		r.lead(1, 0)
		topic, b := r.topics.Create("t", 3), r.brokers[polled]
		b.mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest", "")
		b.produce(topic, 0, "1")
		b.produce(topic, 1, "2")
		b.mustCall(http.StatusOK, "poll", "", "")
		r.lead(1, 1)
		got := r.brokers[commits].mustCall(http.StatusNoContent, "commit", "", "").header.Values("Skein-Refused")
		if want := []string{"t/1"}; !slices.Equal(got, want) {
			t.Errorf("poll at %d, commit at %d: rejected = %q, want %q", polled, commits, got, want)
		}
	}
}

// A client retries a 503, so that status must end once the response can no longer be committed.
func TestCommitAfterLeaderIsReplaced(t *testing.T) {
	r := newTestCluster(t)
	topic, b := r.topics.Create("t", 1), r.brokers[1]
	b.mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest", "")
	b.produce(topic, 0, "1")
	ack := "ack=" + b.mustCall(http.StatusOK, "poll", "", "").header.Get(pollIDHeader)
	r.set(func() { r.down[0] = true })
	if got := b.do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c&"+ack, "", ""); got.status < 500 {
		t.Fatalf("before the failover: status = %d, want a transient error", got.status)
	}
	r.lead(0, 2)
	for _, m := range []*clusterBroker{r.brokers[2], b} {
		m.mustCall(http.StatusConflict, "nack", ack, "")
		m.mustCall(http.StatusConflict, "nack", "", "")
		m.mustCall(http.StatusConflict, "commit", "", `{"positions":[{"topic":"t","partition":0,"offset":1}]}`)
		m.mustCall(http.StatusConflict, "commit", ack, "")
		m.mustCall(http.StatusConflict, "commit", "", "")
	}
	b.want(b.poll("c"), "t@0=1")
}
