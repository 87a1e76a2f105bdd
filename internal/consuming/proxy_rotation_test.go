package consuming

import (
	"math/rand/v2"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/proxy"
)

// wantLeadersInTurn checks that no leader is passed over while all three have records. poll returns a
// response that it has acknowledged, or that the next poll acknowledges.
func wantLeadersInTurn(t *testing.T, options string, poll func(*testCluster) reply) {
	t.Helper()
	r := newTestCluster(t)
	topic := r.topics.Create("t", 3)
	r.brokers[0].mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest&"+options, "")
	lastServed := map[string]int{}
	for i := range 30 {
		r.produceAll(topic, "v")
		for _, batch := range poll(r).batches(t) {
			if last, ok := lastServed[batch.Token]; ok && i-last > topic.Partitions {
				t.Fatalf("polls %d to %d passed over the leader of token %s", last+1, i-1, batch.Token)
			}
			lastServed[batch.Token] = i
		}
	}
	if len(lastServed) != topic.Partitions {
		t.Errorf("only the leaders of %v were served", lastServed)
	}
}

func TestLeadersTakeTurnsBehindALoadBalancer(t *testing.T) {
	for _, mode := range []string{"explicit", "implicit"} {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(1, 0))
			wantLeadersInTurn(t, "ackMode="+mode, func(r *testCluster) reply {
				time.Sleep(2 * proxy.DirectPollGrace)
				b := r.brokers[rng.IntN(len(r.brokers))]
				rep := b.poll("c")
				b.mustCall(http.StatusNoContent, "commit", "ack="+rep.header.Get(pollIDHeader), "")
				return rep
			})
		})
	}
}

// On a busy broker, even a response that was not waited for takes long enough to count as a tail read.
func TestLeadersTakeTurnsAtTheTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantLeadersInTurn(t, "ackMode=explicit", func(r *testCluster) reply {
			time.Sleep(proxy.MaxTurnInterval)
			b := r.brokers[0]
			ses, err := b.session("c")
			if err != nil {
				t.Fatal(err)
			}
			ses.Group.Lock()
			ses.AtTail = true
			ses.Group.Unlock()
			rep := b.poll("c", "wait=1s")
			b.mustCall(http.StatusNoContent, "commit", "ack="+rep.header.Get(pollIDHeader), "")
			return rep
		})
	})
}
