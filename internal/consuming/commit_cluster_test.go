package consuming

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// commit commits through a broker, and tells the status.
func (m *clusterBroker) commit(body string, query string) int {
	m.t.Helper()
	return m.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c"+query, "", body).status
}

// A commit that does not name the answer is about the last one, whichever broker delivered it, handed it on and is asked. It
// moves the position as far as it says, and no further, however many commits the answer is committed by.
func TestCommitsInParts(t *testing.T) {
	part := func(offset int) string {
		return fmt.Sprintf(`{"positions":[{"topic":"t","partition":0,"offset":%d}]}`, offset)
	}
	for asked := range 3 { // 0 leads, 1 hands the answer on
		for _, polled := range []int{0, 1} {
			t.Run(fmt.Sprintf("polled at %d, committed at %d", polled, asked), func(t *testing.T) {
				r := newTestCluster(t)
				topic := r.topics.Create("t", 1)
				m := r.brokers[asked]
				r.brokers[0].register("c", "g", earliest, "t")
				r.brokers[0].produce(topic, 0, "1", "2", "3")
				r.brokers[polled].poll("c", "ack=none")
				at := func(want topology.Offset) {
					t.Helper()
					if got := r.brokers[0].committed("g", topic, 0); got != want {
						t.Errorf("committed up to %d, want %d", got, want)
					}
				}
				for offset := range 2 {
					if status := m.commit(part(offset+1), ""); status != 204 {
						t.Fatalf("a part: %d", status)
					}
					at(topology.Offset(offset + 1))
				}
				if status := m.commit("", ""); status != 204 {
					t.Errorf("the rest: %d", status)
				}
				at(3)
				if status := m.commit("", ""); status != 204 {
					t.Errorf("once more: %d", status)
				}
				if status := m.commit(part(2), ""); status != 409 {
					t.Errorf("a part of what is committed: %d", status)
				}
				at(3)
			})
		}
	}
}

// A commit that failed is no success when it is asked for again, as long as the answer is open.
func TestCommitAgainAfterAFailure(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.brokers[1].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "1", "2")
	r.brokers[1].want(r.brokers[1].poll("c", "ack=none"), "t@0=1", "t@1=2")
	r.set(func() {
		r.fault = func(to topology.Ordinal, name string) error {
			if to == 0 && name == "/v1/consumer/commit" {
				return errors.New("connection reset")
			}
			return nil
		}
	})
	for range 2 {
		if status := r.brokers[1].commit("", ""); status != 503 {
			t.Errorf("a commit that does not reach the leader: %d", status)
		}
	}
	r.set(func() { r.fault = nil })
	if status := r.brokers[1].commit("", ""); status != 204 {
		t.Errorf("a commit that reaches it: %d", status)
	}
	if got := r.brokers[0].committed("g", topic, 0); got != 2 {
		t.Errorf("committed up to %d", got)
	}
}

// A broker may have handed on an answer and not know that the consumer polled others since, which commits then are about.
func TestCommitAfterPollsElsewhere(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.brokers[0].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "1", "2")
	r.brokers[1].poll("c", "ack=none")
	r.brokers[2].want(r.brokers[2].poll("c", "ack=none"), "t@0=1", "t@1=2")
	if status := r.brokers[1].commit("", ""); status != 204 {
		t.Errorf("commit: %d", status)
	}
	if got := r.brokers[0].committed("g", topic, 0); got != 2 {
		t.Errorf("committed up to %d", got)
	}
	r.brokers[2].poll("c", "ack=none")
	r.brokers[0].poll("c")
	for _, m := range r.brokers {
		if status := m.commit("", ""); status != 204 {
			t.Errorf("commit at %d: %d", m.self, status)
		}
	}
}

// A consumer that was killed and started again registers, and has not got what its id was given before.
func TestRegisteredAgain(t *testing.T) {
	for polled := range 3 { // 0 leads, the others hand the answer on
		for registered := range 3 {
			for next := range 3 {
				t.Run(fmt.Sprintf("polled at %d, registered at %d, then asks %d", polled, registered, next), func(t *testing.T) {
					r := newTestCluster(t)
					topic := r.topics.Create("t", 1)
					r.brokers[0].register("c", "g", earliest, "t")
					r.brokers[0].produce(topic, 0, "1", "2")
					id := r.brokers[polled].poll("c").header.Get(pollIDHeader)
					rep := r.brokers[registered].do(context.Background(), "PUT", "/v1/consumer/register?consumerId=c&group=g&topic=t&onNewGroup="+earliest, "", "")
					if rep.status != 200 || string(rep.body) != "Already registered" {
						t.Fatalf("%d %s", rep.status, rep.body)
					}
					if status := r.brokers[next].commit("", ""); status != 204 && status != 409 {
						t.Errorf("a commit before a poll: %d", status)
					}
					if got := r.brokers[0].committed("g", topic, 0); got != 0 {
						t.Errorf("committed up to %d", got)
					}
					r.brokers[next].want(r.brokers[next].poll("c"), "t@0=1", "t@1=2")
					if rep := r.brokers[next].poll("c"); rep.status != 204 {
						t.Errorf("the poll after it: %d %s", rep.status, rep.body)
					}
					if got := r.brokers[0].committed("g", topic, 0); got != 2 {
						t.Errorf("committed up to %d", got)
					}
					if ack := r.brokers[polled].poll("c", "ack="+id).header.Get(ackHeader); ack == string(core.AckCommitted) {
						t.Error("the answer of before counts")
					}
				})
			}
		}
	}
}

// One that registers again, as after a 409 of one broker, and names its answers, gets nothing twice.
func TestRegisteredAgainWithAck(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.brokers[0].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "1", "2")
	id := r.brokers[1].poll("c", "ack=none").header.Get(pollIDHeader)
	r.brokers[2].do(context.Background(), "PUT", "/v1/consumer/register?consumerId=c&group=g&topic=t", "", "")
	rep := r.brokers[2].poll("c", "ack="+id)
	if ack := rep.header.Get(ackHeader); ack != string(core.AckCommitted) || rep.status != 204 {
		t.Errorf("%s, %d %s", ack, rep.status, rep.body)
	}
}

// A nack of the last answer that does not name it finds that, whichever broker gave it, handed it on and is asked.
func TestNackOfTheLastResponse(t *testing.T) {
	for asked := range 3 { // 0 leads, the others hand the answer on
		for polled := range 3 {
			t.Run(fmt.Sprintf("polled at %d, nacked at %d", polled, asked), func(t *testing.T) {
				r := newTestCluster(t)
				topic := r.topics.Create("t", 1)
				r.brokers[0].register("c", "g", earliest, "t")
				r.brokers[0].produce(topic, 0, "1", "2")
				r.brokers[asked].poll("c", "ack=none") // an older answer, which it may remember
				r.brokers[polled].poll("c", "ack=none")
				rep := r.brokers[asked].do(context.Background(), "POST", "/v1/consumer/nack?consumerId=c", "", `{"delay":"1h"}`)
				if rep.status != 204 {
					t.Fatalf("%d %s", rep.status, rep.body)
				}
				if status := r.brokers[0].commit("", ""); status != 204 {
					t.Errorf("commit: %d", status)
				}
				if rep := r.brokers[polled].poll("c", "ack=none"); rep.status != 204 {
					t.Errorf("%v comes before its delay", rep.values(t))
				}
			})
		}
	}
}

func TestRejectedCommitFailsAgain(t *testing.T) {
	r := newTestCluster(t)
	topic, b := r.topics.Create("t", 1), r.brokers[0]
	b.register("c", "g", earliest, "t")
	b.produce(topic, 0, "1")
	id := b.poll("c").header.Get(pollIDHeader)
	r.lead(0, 1)
	b.mustCall(409, "commit", "ack="+id, "")
	b.mustCall(409, "commit", "ack="+id, "")
}

// A write that reached one leader, or whose response was lost, is never reported as not written.
func TestProxiedWritesKeepAnUnknownOutcome(t *testing.T) {
	const records = `[{"topic":"t","partition":0,"offset":%[1]d},{"topic":"t","partition":1,"offset":%[1]d}]`
	for action, body := range map[string]string{
		"commit": fmt.Sprintf(`{"positions":`+records+`}`, 1), "nack": fmt.Sprintf(`{"records":`+records+`}`, 0),
	} {
		for name, c := range map[string]struct {
			failures map[topology.Ordinal]error
			want     int
		}{
			"neither reached": {map[topology.Ordinal]error{0: topology.ErrUnavailable, 1: topology.ErrUnavailable}, 503},
			"one reached":     {map[topology.Ordinal]error{1: topology.ErrUnavailable}, 504},
			"first one lost":  {map[topology.Ordinal]error{0: topology.ErrOutcomeUnknown, 1: topology.ErrUnavailable}, 504},
			"second one lost": {map[topology.Ordinal]error{0: topology.ErrUnavailable, 1: topology.ErrOutcomeUnknown}, 504},
		} {
			t.Run(action+": "+name, func(t *testing.T) {
				r := newTestCluster(t)
				topic, proxy := r.topics.Create("t", 3), r.brokers[2]
				mustStatus(t, proxy.do(t.Context(), "PUT", "/v1/consumer/register?consumerId=c&group=g&topic=t&ackMode=explicit&onNewGroup="+earliest, "", ""), 200)
				r.produceAll(topic, "v")
				for _, leader := range r.brokers[:2] {
					mustStatus(t, leader.poll("c", "local=true"), 200)
				}
				r.set(func() { r.fault = func(to topology.Ordinal, _ string) error { return c.failures[to] } })
				mustStatus(t, proxy.post(action, "consumerId=c", body), c.want)
			})
		}
	}
}
