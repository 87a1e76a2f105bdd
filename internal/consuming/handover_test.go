package consuming

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/core/topology"
)

// newestOwnsAll assigns every partition to the member whose id sorts last.
func newestOwnsAll(_ string, partitions int, members []string) []int32 {
	return slices.Repeat([]int32{int32(len(members) - 1)}, partitions)
}

func (w *testBroker) post(action, query, body string) reply {
	return w.do(w.t.Context(), "POST", "/v1/consumer/"+action+"?"+query, "", body)
}

// busyWorker returns a broker on which "a" is processing record 0, and "b" has just been assigned its
// partition.
func busyWorker(t *testing.T) (w *testBroker, pollID string) {
	w = newTestBroker(t)
	w.s.members.Table.AssignPartitions = newestOwnsAll
	topic := w.topics.Create("t", 1)
	w.register("a", "g", earliest, "t")
	w.produce(topic, 0, "0")
	pollID = w.poll("a", "ack=none").id()
	w.produce(topic, 0, "1")
	w.register("b", "g", earliest, "t")
	w.want(w.poll("b", "ack=none"))
	return w, pollID
}

// outwaitHandovers lets the handovers of a group time out.
func (w *testBroker) outwaitHandovers(name string) {
	g := w.s.members.Table.Group(name)
	g.Lock()
	defer g.Unlock()
	for _, sub := range g.Subs {
		sub.Reassign()
		for p := range topology.Partition(sub.Topic.Partitions) {
			sub.Cursors.AwaitsHandover(p, time.Now().Add(2*deliveries.HandoverTimeout))
		}
	}
}

func TestD7HandoverWaitsForTheOpenResponse(t *testing.T) {
	next, both := []string{"t@1=1"}, []string{"t@0=0", "t@1=1"}
	for _, c := range []struct {
		action, query, body string
		want                []string
	}{
		{"poll", "ack=ID", "", next},
		{"commit", "ack=ID", "", next},
		{"commit", "ack=ID", `{"positions":[{"topic":"t","partition":0,"offset":1}]}`, next},
		{"goodbye", "ack=ID", "", next},
		{"poll", "ack=none", "", both},
		{"goodbye", "commit=false", "", both},
	} {
		t.Run(c.action+" "+c.query+c.body, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, id := busyWorker(t)
				w.want(w.poll("a", "ack=none", "ahead="+id))
				began, waiting := time.Now(), make(chan reply)
				go func() { waiting <- w.poll("b", "ack=none", "wait=20s", "chunks=all") }()
				synctest.Wait()
				if r := w.post(c.action, "consumerId=a&"+strings.ReplaceAll(c.query, "ID", id), c.body); r.status > http.StatusNoContent {
					t.Errorf("%d %s", r.status, r.body)
				}
				w.want(<-waiting, c.want...)
				if time.Since(began) > 0 {
					t.Error("the new owner's poll was not woken")
				}
			})
		})
	}
}

func TestD7ImplicitAckEndsAHandover(t *testing.T) {
	w, _ := busyWorker(t)
	w.want(w.poll("a"))
	w.want(w.poll("b"), "t@1=1")
}

func TestD7HandoverEndsWithTheSessionOrItsTimeout(t *testing.T) {
	for alive, bound := range map[bool]time.Duration{true: deliveries.HandoverTimeout, false: 2*time.Minute + 30*time.Second} {
		synctest.Test(t, func(t *testing.T) {
			w, id := busyWorker(t)
			for end := time.Now().Add(bound); time.Now().Before(end); w.s.members.Table.ExpireIdle() {
				w.want(w.poll("b", "ack=none"))
				if alive {
					w.post("heartbeat", "consumerId=a", "")
				}
				time.Sleep(30 * time.Second)
			}
			w.want(w.poll("b", "ack=none", "chunks=all"), "t@0=0", "t@1=1")
			mustStatus(t, w.post("commit", "consumerId=a&ack="+id, ""), http.StatusConflict)
		})
	}
}

func TestD7JobSurvivesSeveralRebalances(t *testing.T) {
	w, id := busyWorker(t)
	w.register("c", "g", earliest, "t")
	w.want(w.poll("c", "ack=none"))
	w.post("goodbye", "consumerId=b", "")
	w.post("goodbye", "consumerId=c", "")
	w.want(w.poll("a", "ack=none", "ahead="+id))
	mustStatus(t, w.post("nack", "consumerId=a", fmt.Sprintf(`{"ack":%q,"delay":"1h"}`, id)), http.StatusNoContent)
	w.want(w.poll("a", "ack="+id), "t@1=1")
}

func TestD7PollsLeaveOutAnImpairedFormerLeader(t *testing.T) {
	const former = 0
	var impaired atomic.Bool
	r := newTestCluster(t, func(cfg *testConfig) {
		cfg.Impaired = func(o topology.Ordinal) bool { return o == former && impaired.Load() }
	})
	topic := r.topics.Create("t", 1)
	proxy := r.brokers[1]
	proxy.register("a", "g", earliest, "t")
	proxy.want(proxy.poll("a", "ack=none"))

	var polls atomic.Int32
	r.set(func() {
		r.fault = func(to topology.Ordinal, name string) error {
			if to == former && name == "/v1/consumer/poll" {
				polls.Add(1)
			}
			return nil
		}
	})
	impaired.Store(true)
	r.lead(former, 2)
	r.brokers[2].produce(topic, 0, "1")
	delivered := proxy.poll("a", "ack=none")
	proxy.want(delivered, "t@0=1")
	if n := polls.Load(); n != 0 {
		t.Errorf("the impaired broker was polled %d times", n)
	}

	impaired.Store(false)
	proxy.want(proxy.poll("a", "ack="+delivered.id()))
	if n := polls.Load(); n != 1 {
		t.Errorf("the recovered broker was polled %d times, want once", n)
	}
}

func TestD7UnseenResponseDoesNotDelayAHandover(t *testing.T) {
	r := newTestCluster(t)
	for _, m := range r.brokers {
		m.s.members.Table.AssignPartitions = newestOwnsAll
	}
	topic, proxy := r.topics.Create("t", 1), r.brokers[1]
	proxy.register("a", "g", earliest, "t")
	empty := proxy.poll("a", "ack=none").id()
	r.brokers[0].produce(topic, 0, "1")
	proxy.want(proxy.poll("a", "ack="+empty), "t@0=1") // lost on its way to the client
	proxy.register("b", "g", earliest, "t")
	proxy.want(proxy.poll("b", "ack=none"))
	proxy.want(proxy.poll("a", "ack="+empty))
	proxy.want(proxy.poll("b", "ack=none"), "t@0=1")
}
