package consuming

import (
	"fmt"
	"net/http"
	"testing"
)

// Broker 1 delivers a record to a local poll, and loses the response. The other brokers must not
// vouch for it, whether or not the consumer has polled them too (D6).
func TestImplicitCommitAfterLocalResponseIsLost(t *testing.T) {
	for _, fault := range []string{"crash", "restart", "expiry"} {
		for _, pollsAll := range []bool{false, true} {
			for _, commitAt := range []int{0, 2} {
				t.Run(fmt.Sprintf("%s, polls all %t, commit at %d", fault, pollsAll, commitAt), func(t *testing.T) {
					r := newTestCluster(t)
					topic := r.topics.Create("t", 3)
					leader := r.brokers[1]
					committer := r.brokers[commitAt]
					r.brokers[0].mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest", "")
					leader.produce(topic, 1, "1")
					leader.want(leader.poll("c", "local=true"), "t@0=1")
					if pollsAll {
						r.brokers[0].poll("c", "local=true")
						r.brokers[2].poll("c", "local=true")
					}

					switch fault {
					case "crash":
						r.set(func() { r.down[1] = true })
						r.lead(1, 2)
						leader = r.brokers[2]
					case "restart":
						leader.open()
					case "expiry":
						leader.expireSessions()
					}
					for range 2 {
						committer.mustCall(http.StatusConflict, "commit", "", "")
					}

					leader.mustCall(http.StatusNoContent, "heartbeat", "", "")
					leader.want(leader.poll("c", "local=true"), "t@0=1")
					for range 2 {
						committer.mustCall(http.StatusNoContent, "commit", "", "")
					}
					if got := leader.committed("g", topic, 1); got != 1 {
						t.Errorf("committed offset = %d, want 1", got)
					}
				})
			}
		}
	}
}

// Once the consumer has moved on from a local response, a commit no longer needs that broker.
func TestImplicitCommitAfterLocalPollsHaveEnded(t *testing.T) {
	const registration = "group=g&topic=t&from=earliest"
	for name, moveOn := range map[string]func(*clusterBroker){
		"poll":          func(b *clusterBroker) { b.poll("c") },
		"poll with ack": func(b *clusterBroker) { b.poll("c", "ack=none") },
		"release":       func(b *clusterBroker) { b.mustCall(http.StatusNoContent, "commit", "ack=none", "") },
		"registration":  func(b *clusterBroker) { b.mustCall(http.StatusOK, "register", registration, "") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestCluster(t)
			r.topics.Create("t", 3)
			r.brokers[0].mustCall(http.StatusOK, "register", registration, "")
			r.brokers[1].poll("c", "local=true")
			moveOn(r.brokers[0])
			r.set(func() { r.down[1] = true })
			r.brokers[2].mustCall(http.StatusNoContent, "commit", "", "")
		})
	}
}
