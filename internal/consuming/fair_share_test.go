package consuming

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// as sends a consumer request for a principal and returns the response.
func (w *testBroker) as(principal, target string) reply {
	method := "POST"
	if strings.HasPrefix(target, "register") {
		method = "PUT"
	}
	ctx := core.WithCaller(context.Background(), core.Caller{Principal: principal})
	return w.do(ctx, method, "/v1/consumer/"+target, "application/json", "")
}

func (w *testBroker) expectAs(status int, principal, target string) reply {
	w.t.Helper()
	r := w.as(principal, target)
	if r.status != status {
		w.t.Fatalf("%s as %s: got %d %s, want %d", target, principal, r.status, r.body, status)
	}
	return r
}

func TestConsumerIDsAreScopedByPrincipal(t *testing.T) {
	r := newTestCluster(t)
	r.produceAll(r.topics.Create("t", 3), "1")
	r.brokers[0].expectAs(200, "a", "register?consumerId=x&group=a.g&topic=t")
	r.brokers[1].expectAs(409, "b", "poll?consumerId=x")
	r.brokers[1].expectAs(400, "b", "register?consumerId=x&group=a.g&topic=t")
	r.brokers[1].expectAs(200, "b", "register?consumerId=x&group=b.g&topic=t&onNewGroup="+earliest)

	r.brokers[2].open() // it has to ask its peers for each consumer
	r.brokers[2].expectAs(200, "a", "goodbye?consumerId=x")
	records := 0
	for i := range 9 {
		if res := r.brokers[2-i%3].as("b", "poll?consumerId=x"); res.status == 200 {
			records += len(res.values(t))
		} else if res.status != 204 {
			t.Fatalf("poll: %d %s", res.status, res.body)
		}
	}
	if records != 3 {
		t.Errorf("b got %d records, want 3", records)
	}
	for _, m := range r.brokers {
		m.expectAs(409, "a", "poll?consumerId=x")
	}
}

func TestConsumerSlotsHaveAShare(t *testing.T) {
	r := newTestCluster(t, func(c *testConfig) { c.MaxConsumers = 20 })
	r.topics.Create("t", 3)
	for i := range 20 {
		r.brokers[i%3].expectAs(200, "a", fmt.Sprintf("register?consumerId=%d&group=a.%d&topic=t", i, i%4))
	}
	for i, m := range r.brokers {
		m.expectAs(429, "a", "register?consumerId=more&group=a.g&topic=t")
		m.expectAs(200, "b", fmt.Sprintf("register?consumerId=%d&group=b.g&topic=t", i%2))
	}
	for i := range 20 {
		r.brokers[0].expectAs(200, "a", fmt.Sprint("goodbye?consumerId=", i))
	}
	for _, m := range r.brokers {
		for _, pool := range []*fair.Pool{m.s.members.Table.Pools.Sessions, m.s.members.Table.Pools.Subscriptions} {
			if held := pool.Held("a"); held != 0 {
				t.Errorf("broker %d still charges a %d", m.self, held)
			}
		}
	}
}

func TestOneGroupLeavesConsumerSlotsToOthers(t *testing.T) {
	r := newTestCluster(t, func(c *testConfig) { c.MaxConsumers = 16 })
	r.topics.Create("t", 3)
	for i := range 15 {
		r.brokers[i%3].expectAs(200, "", fmt.Sprintf("register?consumerId=%d&group=leak&topic=t", i))
	}
	r.brokers[0].expectAs(429, "", "register?consumerId=more&group=leak&topic=t")
	r.brokers[0].expectAs(200, "", "register?consumerId=other&group=healthy&topic=t")
}

func TestSubscriptionsHaveAShare(t *testing.T) {
	w := newTestBroker(t)
	w.s.members.Table.Pools.Subscriptions = fair.NewPool("small", 20_000)
	var topics string
	for i := range 20 {
		topics += fmt.Sprint("&topic=t", i)
	}
	w.expectAs(200, "a", "register?consumerId=1&group=a.1"+topics)
	w.expectAs(200, "a", "register?consumerId=2&group=a.1"+topics)
	w.expectAs(429, "a", "register?consumerId=3&group=a.2"+topics)
	w.expectAs(200, "b", "register?consumerId=1&group=b.1&topic=t")
}

func TestGroupOffsetsHaveAShareThatSurvivesARestart(t *testing.T) {
	const groups = 20
	w := newTestBroker(t, func(c *testConfig) { c.MaxOffsets, c.RetryTimeout = groups*(6+4), time.Millisecond }) // a topic counts as 4
	w.topics.Create("t", 6)
	for i := range groups {
		w.expectAs(200, "a", fmt.Sprintf("register?consumerId=c&group=a.%d&topic=t", i))
		w.expectAs(200, "a", "goodbye?consumerId=c")
	}
	w.expectAs(429, "a", "register?consumerId=c&group=a.more&topic=t")
	asA := core.WithCaller(t.Context(), core.Caller{Principal: "a"})
	_, seekErr := w.s.Admin.Seek(asA, "a.more", topology.SeekRequest{Topic: "t", To: topology.SeekEarliest})
	if _, err := w.s.Admin.PatchGroup(asA, "a.more", []byte(`{"maxDeliveries":3}`)); !errors.Is(err, topology.ErrBusy) || !errors.Is(seekErr, topology.ErrBusy) {
		t.Errorf("settings: %v; seek: %v; want both to be rejected", err, seekErr)
	}
	if err := w.s.ledger.Save(); err != nil {
		t.Fatal(err)
	}
	w.flush()
	w.restart()
	if err := w.s.ledger.Load(); err != nil {
		t.Fatal(err)
	}
	w.expectAs(200, "a", "register?consumerId=old&group=a.0&topic=t")
	w.s.ledger.Recount()
	w.expectAs(429, "a", "register?consumerId=c&group=a.more&topic=t")
	w.expectAs(200, "a", "register?consumerId=other&group=a.1&topic=t")
	w.expectAs(200, "b", "register?consumerId=c&group=b.0&topic=t")

	for _, group := range []string{"a.2", "a.3", "a.4"} {
		if err := w.s.Admin.DeleteGroup(t.Context(), group); err != nil {
			t.Fatal(err)
		}
	}
	w.s.ledger.Recount()
	w.expectAs(200, "a", "register?consumerId=c&group=a.more&topic=t")
}

func TestRegistrationFailsIfAPeerIsFull(t *testing.T) {
	r := newTestCluster(t)
	r.topics.Create("t", 3)
	full := r.brokers[2].s.ledger.Offsets
	full.Charge("a", full.Limit())
	r.brokers[0].expectAs(429, "a", "register?consumerId=c&group=g&topic=t")
	r.brokers[1].expectAs(409, "a", "poll?consumerId=c")
}

func TestRetriesHaveAShare(t *testing.T) {
	w := newTestBroker(t)
	w.s.ledger.Retries = fair.NewPool("small", 20*groupstate.RetryBytes)
	w.produce(w.topics.Create("t", 1), 0, "1")
	nack := func(principal, group string) int {
		w.expectAs(200, principal, "register?consumerId="+group+"&group="+group+"&topic=t&onNewGroup="+earliest)
		id := w.expectAs(200, principal, "poll?consumerId="+group).header.Get("Skein-Poll-Id")
		err := w.s.Coordinator.Nack(t.Context(), core.Caller{Principal: principal}, core.Consumer{ID: group}, core.NackRequest{Ack: id})
		w.s.ledger.Recount()
		if err != nil {
			return 0
		}
		return 1
	}
	accepted := 0
	for i := range 22 {
		accepted += nack("a", fmt.Sprint("a.", i))
	}
	if other := nack("b", "b.0"); accepted != 20 || other != 1 {
		t.Errorf("a has %d retries and b %d, want 20 and 1", accepted, other)
	}
}

func TestGroupListSumsLag(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 6)
	r.produceAll(topic, "1")
	r.brokers[0].register("c", "g", latest, "t")
	r.produceAll(topic, "2")
	for _, m := range r.brokers {
		if got := listGroups(t, m.s); len(got) != 1 || got[0].Lag != 6 {
			t.Errorf("broker %d: got %+v, want one group with a lag of 6", m.self, got)
		}
	}
}
