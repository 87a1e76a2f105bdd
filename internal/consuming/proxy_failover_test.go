package consuming

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// docs/internals/groups.md: a long poll asks whoever leads what its consumer owns, also where that changes while it waits.
func TestLongPollFollowsTheLeader(t *testing.T) {
	for name, c := range map[string]struct {
		before func(r *testCluster) // the poll is sent to broker 2
		during func(r *testCluster)
	}{
		"to a third broker":            {nil, func(r *testCluster) { r.lead(0, 1) }},
		"after the leader has died":    {nil, func(r *testCluster) { r.set(func() { r.down[0] = true }); r.lead(0, 1) }},
		"after a time without leaders": {func(r *testCluster) { r.lead(0, -1) }, func(r *testCluster) { r.lead(0, 1) }},
		"when the leader is up again": {
			func(r *testCluster) { r.set(func() { r.down[0] = true }) },
			func(r *testCluster) {
				r.set(func() { r.down[0] = false })
				r.brokers[2].s.LeadershipChanged() // told so by who sees it come
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTestCluster(t)
				topic := r.topics.Create("t", 1)
				r.brokers[2].register("c", "g", earliest, "t")
				if c.before != nil {
					c.before(r)
				}
				done := make(chan reply)
				began := time.Now()
				go func() { done <- r.brokers[2].poll("c", "wait=20s", "ack=none") }()
				time.Sleep(time.Second)
				c.during(r)
				time.Sleep(time.Second)
				r.brokers[1].produce(topic, 0, "1")
				rep := <-done
				r.brokers[2].want(rep, "t@0=1")
				if d := time.Since(began); d > 3*time.Second {
					t.Errorf("the record came after 2s and was delivered after %s", d)
				}
			})
		})
	}
}

// docs/internals/groups.md: a member that waits is given what another one leaves behind, whichever broker leads that.
func TestLongPollFollowsTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		r.brokers[2].register("a", "g", earliest, "t")
		r.brokers[2].register("b", "g", earliest, "t")
		owner := r.brokers[2].owner("g", "t", 0)
		other := map[string]string{"a": "b", "b": "a"}[owner]
		done := make(chan reply)
		began := time.Now()
		go func() { done <- r.brokers[2].poll(other, "wait=20s", "ack=none") }()
		time.Sleep(time.Second)
		r.brokers[1].do(t.Context(), "POST", "/v1/consumer/goodbye?consumerId="+owner, "", "")
		time.Sleep(time.Second)
		r.brokers[0].produce(topic, 0, "1")
		rep := <-done
		r.brokers[2].want(rep, "t@0=1")
		if d := time.Since(began); d > 3*time.Second {
			t.Errorf("the record came after 2s and was delivered after %s", d)
		}
	})
}

// docs/internals/groups.md, P8: what a leader cannot serve yet, since its positions are not whole or the lease before its own still runs,
// comes to a long poll that waits for it, through any broker.
func TestLongPollWaitsForTheLeader(t *testing.T) {
	for name, change := range map[string]func(m *clusterBroker, cannot bool){
		"positions": func(m *clusterBroker, cannot bool) { m.partial = cannot },
		"lease":     func(m *clusterBroker, cannot bool) { m.unleased = cannot },
	} {
		for through := range 2 {
			t.Run(fmt.Sprintf("%s, through broker %d", name, through), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newTestCluster(t)
					topic := r.topics.Create("t", 3)
					r.brokers[2].register("c", "g", earliest, "t")
					r.lead(0, 0)
					r.set(func() { change(r.brokers[0], true) })
					r.brokers[0].produce(topic, 0, "1")
					done := make(chan reply)
					began := time.Now()
					go func() { done <- r.brokers[through].poll("c", "wait=20s", "ack=none") }()
					time.Sleep(2 * time.Second)
					r.set(func() { change(r.brokers[0], false) })
					r.brokers[0].s.LeadershipChanged()
					rep := <-done
					r.brokers[through].want(rep, "t@0=1")
					if d := time.Since(began); d > 3*time.Second {
						t.Errorf("it could be served after 2s and was delivered after %s", d)
					}
				})
			})
		}
	}
}

// A long poll ends when its wait is over, however often leaders change meanwhile.
func TestLongPollEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.topics.Create("t", 1)
		r.brokers[2].register("c", "g", earliest, "t")
		done := make(chan reply)
		began := time.Now()
		go func() { done <- r.brokers[2].poll("c", "wait=10s", "ack=none") }()
		for i := range 20 {
			time.Sleep(300 * time.Millisecond)
			r.lead(0, topology.Ordinal(i%2))
		}
		rep := <-done
		if d := time.Since(began); rep.status != 204 || d < 10*time.Second || d > 11*time.Second {
			t.Errorf("%d after %s", rep.status, d)
		}
	})
}

// owner is the member that a broker gives a partition to.
func (m *clusterBroker) owner(group, topic string, p int) string {
	m.t.Helper()
	detail, ok := m.describe(group)
	if !ok {
		m.t.Fatalf("no group %q", group)
	}
	for _, at := range detail.Partitions {
		if at.Topic == topic && int(at.Partition) == p {
			return at.Owner
		}
	}
	m.t.Fatalf("%s/%d has no owner", topic, p)
	return ""
}

// A broker that has come up asks for the members at once: until it knows them it would give all partitions to the first one
// that polls.
func TestMembersAreKnownWhenBrokersMeet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.topics.Create("t", 3)
		r.set(func() { r.down[1] = true })
		r.brokers[0].register("c", "g", earliest, "t")
		stop := r.run()
		defer func() { stop() }()
		synctest.Wait()
		r.set(func() { r.down[1] = false })
		r.brokers[1].s.PeerUp()
		synctest.Wait()
		if _, err := r.brokers[1].session("c"); err != nil {
			t.Error("the broker does not know the consumer yet")
		}
	})
}
