package consuming

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// docs/internals/groups.md: a consumer that registers through one broker is a member at all, and gets everything through any of them,
// each record once, whether it names answers (ack) or not.
func TestPollThroughAnyBroker(t *testing.T) {
	for _, acks := range []bool{true, false} {
		for name, next := range map[string]func(r *testCluster, i int) *clusterBroker{
			"one broker":      func(r *testCluster, _ int) *clusterBroker { return r.brokers[1] },
			"one after other": func(r *testCluster, i int) *clusterBroker { return r.brokers[i%3] },
		} {
			t.Run(fmt.Sprintf("%s, acks %v", name, acks), func(t *testing.T) {
				r := newTestCluster(t)
				topic := r.topics.Create("t", 12)
				r.brokers[0].register("c", "g", earliest, "t")
				for _, m := range r.brokers {
					if _, err := m.session("c"); err != nil {
						t.Fatalf("broker %d does not know the consumer: %v", m.self, err)
					}
				}
				for i := range 5 {
					r.produceAll(topic, fmt.Sprint("v", i))
				}
				wantOnce(t, r.drain("c", func(i int) *clusterBroker { return next(r, i) }, acks, 6), 60)
				for _, m := range r.brokers {
					m.flush()
				}
				for p := range topology.Partition(12) {
					owner := r.brokers[r.leaders[third(topic.PartitionToken(p))]]
					if got := owner.committed("g", topic, p); got != 5 {
						t.Errorf("partition %d is committed up to %d", p, got)
					}
				}
			})
		}
	}
}

// quiet is what the brokers know of a consumer that has polled none of them for a while.
func (r *testCluster) quiet(id string) {
	for _, m := range r.brokers {
		if ses, err := m.session(id); err == nil {
			ses.Group.Lock()
			ses.LastDirectPoll = time.Time{}
			ses.Group.Unlock()
		}
	}
}

// A consumer that polls each broker itself, without acks, is given each record once: what one broker asks another for on
// its behalf does not take back what that has given it, nor commit it.
func TestPollingEachBrokerItself(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 12)
	r.brokers[0].register("c", "g", earliest, "t")
	for _, m := range r.brokers {
		m.poll("c")
	}
	for i := range 3 {
		r.produceAll(topic, fmt.Sprint("v", i))
	}
	r.brokers[1].askFirst(1)
	own := r.brokers[1].poll("c")
	for range 3 {
		if rep := r.brokers[0].poll("c"); rep.status == 200 {
			for _, v := range rep.values(t) {
				if slices.Contains(own.values(t), v) {
					t.Errorf("broker 0 delivers %s, which broker 1 has just delivered", v)
				}
			}
		}
	}
	for _, m := range r.brokers {
		m.flush()
	}
	if got := r.brokers[1].committed("g", topic, 4); got != 0 {
		t.Errorf("polls of another broker committed up to %d", got)
	}
	r.brokers[1].poll("c")
	r.brokers[1].flush()
	if got := r.brokers[1].committed("g", topic, 4); got != 1 {
		t.Errorf("the next poll committed up to %d, want 1: a poll has one chunk of each partition", got)
	}
}

// Two members at different brokers: all brokers give each partition to the same one of them.
func TestMembersAreTheSameEverywhere(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 12)
	r.brokers[0].register("b", "g", earliest, "t")
	r.brokers[2].register("a", "g", earliest, "t")
	var first []string
	for i, m := range r.brokers {
		detail, ok := m.describe("g")
		if !ok || len(detail.Members) != 2 {
			t.Fatalf("broker %d has %+v", i, detail)
		}
		var owners []string
		for _, p := range detail.Partitions {
			owners = append(owners, p.Owner)
		}
		if i == 0 {
			first = owners
		} else if !slices.Equal(first, owners) {
			t.Errorf("broker %d has the owners %v, broker 0 %v", i, owners, first)
		}
	}
	r.produceAll(topic, "v")
	got := r.drain("a", func(i int) *clusterBroker { return r.brokers[0] }, true, 4)
	for v, n := range r.drain("b", func(i int) *clusterBroker { return r.brokers[1] }, true, 4) {
		got[v] += n
	}
	wantOnce(t, got, 12)
}

// A registration that did not reach a broker comes with the next telling of all members; one that said goodbye through
// another broker is not brought back by it; one that is seen anywhere stays everywhere.
func TestMembershipIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.topics.Create("t", 12)
		stop := r.run()
		defer func() { stop() }()
		synctest.Wait() // they have asked one another
		r.set(func() {
			r.fault = func(to topology.Ordinal, _ string) error {
				if to == 2 {
					return errors.New("lost")
				}
				return nil
			}
		})
		known := func(id string, want ...bool) {
			t.Helper()
			for i, m := range r.brokers {
				if _, err := m.session(id); (err == nil) != want[i] {
					t.Errorf("broker %d knows %s: %v", i, id, err)
				}
			}
		}
		r.brokers[0].register("c", "g", earliest, "t")
		known("c", true, true, false)
		r.set(func() { r.fault = nil })
		time.Sleep(4 * time.Second)
		synctest.Wait()
		known("c", true, true, true)

		// Seen at broker 2 only.
		for range 10 {
			time.Sleep(30 * time.Second)
			r.brokers[2].poll("c")
		}
		known("c", true, true, true)

		// Goodbye through broker 1 while broker 2 is cut off; then that tells of a member that is gone.
		r.set(func() { r.down[2] = true })
		if rep := r.brokers[1].do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId=c&commit=false", "", ""); rep.status != 200 {
			t.Fatalf("goodbye: %d %s", rep.status, rep.body)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		known("c", false, false, true)
		r.set(func() { r.down[2] = false })
		time.Sleep(4 * time.Second)
		synctest.Wait()
		known("c", false, false, false)
		r.brokers[1].register("c", "g", earliest, "t")
		known("c", true, true, true)
		time.Sleep(3 * time.Minute)
		synctest.Wait()
		known("c", false, false, false)

		// A broker that restarts knows the members at once, by asking for the one that polls.
		r.brokers[1].register("d", "g", earliest, "t")
		stop()
		r.brokers[0].open()
		if rep := r.brokers[0].poll("d"); rep.status != 204 {
			t.Errorf("poll after a restart: %d %s", rep.status, rep.body)
		}
		stop = r.run()
		if rep := r.brokers[0].poll("nobody"); rep.status != 409 {
			t.Errorf("poll of nobody: %d", rep.status)
		}
	})
}

// A member says how long it may be silent: all brokers let it go then, and while it polls any of them, none does.
func TestMembersThatLeaveSoonerWhenSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.topics.Create("t", 12)
		stop := r.run()
		defer func() { stop() }()
		r.brokers[0].register("patient", "g", earliest, "t")
		const path = "/v1/consumer/register?consumerId=c&group=g&topic=t&idleTimeout="
		if rep := r.brokers[0].do(t.Context(), "PUT", path+"9s", "", ""); rep.status != 400 || !strings.Contains(rep.detail(), "10s") {
			t.Errorf("9s: %d %s", rep.status, rep.body)
		}
		if rep := r.brokers[0].do(t.Context(), "PUT", path+"20s", "", ""); rep.status != 200 {
			t.Fatalf("20s: %d %s", rep.status, rep.body)
		}
		members := func(want int) {
			t.Helper()
			for _, m := range r.brokers {
				if detail, _ := m.s.Admin.Group(t.Context(), "g"); len(detail.Members) != want {
					t.Errorf("broker %d has %d members, want %d", m.self, len(detail.Members), want)
				}
			}
		}
		for range 6 {
			time.Sleep(15 * time.Second)
			r.brokers[1].poll("c", "local=true")
			r.brokers[1].poll("patient", "local=true")
		}
		members(2)
		time.Sleep(30 * time.Second)
		members(1)
	})
}

// What brokers tell each other of members in quiet times grows neither with the polls nor with the members that others hear
// of, and a member that dies leaves at all brokers at the same time.
func TestQuietMembersAreRarelyGossiped(t *testing.T) {
	integration.Simulation(t)
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.topics.Create("t", 12)
		stop := r.run()
		defer stop()
		const members = 30
		var reported atomic.Int64
		r.set(func() {
			r.sent = func(name string, body []byte) {
				if name == "consumers/members" {
					reported.Add(int64(bytes.Count(body, []byte(`"group"`))))
				}
			}
		})
		id := func(i int) string { return fmt.Sprint("c", i) }
		for i := range members {
			r.brokers[i%3].register(id(i), "g", earliest, "t")
		}
		var died time.Time
		for range 300 { // five minutes
			for i := range members {
				r.brokers[i%3].poll(id(i))
			}
			died = time.Now()
			time.Sleep(time.Second)
		}
		// Each is told by the broker that hears of it, to two others, every 30 s.
		if n, limit := reported.Load(), int64(members*2*(300/30+2)); n > limit || n < members*2*5 {
			t.Errorf("%d tellings of %d members in five minutes, want at most %d", n, members, limit)
		}
		time.Sleep(time.Until(died.Add(2*time.Minute - time.Second)))
		for i, m := range r.brokers {
			if n := len(m.s.members.Registrar.DescribeAll(nil)); n != members {
				t.Errorf("broker %d has let %d members go too early", i, members-n)
			}
		}
		time.Sleep(8 * time.Second)
		for i, m := range r.brokers {
			if n := len(m.s.members.Registrar.DescribeAll(nil)); n > 0 {
				t.Errorf("broker %d still knows %d members that died", i, n)
			}
		}
	})
}

// Long polls through another broker are woken by what comes to the leader, and by a new leader.
func TestLongPollThroughAnotherBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		r.brokers[2].register("c", "g", earliest, "t")
		done := make(chan reply)
		go func() { done <- r.brokers[2].poll("c", "wait=20s", "ack=none") }()
		time.Sleep(5 * time.Second)
		r.brokers[0].produce(topic, 0, "1")
		rep := <-done
		r.brokers[2].want(rep, "t@0=1")
		began := time.Now()
		go func() { done <- r.brokers[2].poll("c", "wait=20s", "ack="+rep.header.Get(pollIDHeader)) }()
		if rep = <-done; rep.status != 204 || rep.header.Get(ackHeader) != string(core.AckCommitted) || time.Since(began) < 20*time.Second {
			t.Errorf("%d %v after %s", rep.status, rep.header, time.Since(began))
		}
		r.brokers[0].flush()
		go func() { done <- r.brokers[1].poll("c", "wait=20s", "ack=none") }()
		time.Sleep(time.Second)
		r.lead(0, 1)
		r.brokers[0].produce(topic, 0, "2")
		r.brokers[1].want(<-done, "t@1=2")
	})
}

// What a client has not got whole comes again, also where another broker had it.
func TestCutResponseOfAnotherBroker(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.brokers[1].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "1")
	req := httptest.NewRequest("POST", "/v1/consumer/poll?consumerId=c", nil)
	req.Header.Set("Accept", "application/json")
	r.brokers[1].h.ServeHTTP(&cutBody{httptest.NewRecorder()}, req)
	r.brokers[2].want(r.brokers[2].poll("c"), "t@0=1")
	// The answer of the leader is lost on its way to the other broker.
	r.set(func() {
		r.late = func(_ topology.Ordinal, name string) error {
			if name == "/v1/consumer/poll" {
				return errors.New("connection reset")
			}
			return nil
		}
	})
	r.brokers[0].produce(topic, 0, "2")
	if rep := r.brokers[1].poll("c"); rep.status != 204 {
		t.Errorf("%d %s", rep.status, rep.body)
	}
	r.set(func() { r.late = nil })
	if got := r.brokers[1].poll("c").values(t); len(got) == 0 || got[len(got)-1] == "" {
		t.Errorf("nothing comes again: %v", got)
	}
}

// cutBody takes the header and fails at the body.
type cutBody struct{ http.ResponseWriter }

func (c *cutBody) Write([]byte) (int, error) { return 0, errors.New("the client is gone") }

// Whatever is lost between brokers, no record is skipped: each one comes at least once.
func TestLossyCluster(t *testing.T) {
	for seed := range uint64(8) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 12)
		r.brokers[0].register("c", "g", earliest, "t")
		n := seed
		lossy := func(topology.Ordinal, string) error {
			n = n*6364136223846793005 + 1442695040888963407
			if n>>61 == 0 {
				return errors.New("lost")
			}
			return nil
		}
		r.set(func() { r.fault, r.late = lossy, lossy })
		got := map[string]int{}
		for i := range 4 {
			r.produceAll(topic, fmt.Sprint("v", i))
			for v, k := range r.drain("c", func(i int) *clusterBroker { return r.brokers[i%3] }, seed%2 == 0, 3) {
				got[v] += k
			}
			r.lead(i%3, topology.Ordinal((i+int(seed))%3))
		}
		r.set(func() { r.fault, r.late = nil, nil })
		for v, k := range r.drain("c", func(i int) *clusterBroker { return r.brokers[i%3] }, seed%2 == 0, 6) {
			got[v] += k
		}
		if len(got) != 48 {
			t.Errorf("seed %d: %d records came, want 48", seed, len(got))
		}
	}
}

// What other brokers send is checked before it is believed.
func FuzzPeerCalls(f *testing.F) {
	f.Add("consumers/register", []byte(`{"id":"c","group":"g","topics":["t"],"policy":2,"registered":5,"seenMs":-1,"ageMs":0}`))
	f.Add("consumers/members", []byte(`[{"id":"c","group":"g","topics":["t"],"registered":5,"seenMs":7,"ageMs":7}]`))
	f.Add("consumers/members", []byte(`null`))
	f.Add("consumers/goodbye", []byte(`{"id":"c","at":9}`))
	f.Add(callMember, []byte(`{"id":"c"}`))
	f.Add(callDigest, []byte(`"0"`))
	f.Add(callHistory, []byte(`{"group":"g","topic":"8e70f84b-284b-4a01-b5c7-506df5bd3995","since":5}`))
	f.Add(callEnds, []byte(`["8e70f84b-284b-4a01-b5c7-506df5bd3995"]`))
	f.Add(callSettings, []byte(`{"group":"g","patch":{"maxDeliveries":3}}`))
	f.Add(callKnownSettings, []byte(`[{"partition":3,"groups":{"g":{"maxDeliveries":3,"retryDelay":"1s"}}}]`))
	f.Add(callRedeliver, []byte(`{"group":"g","request":{"topic":"t","partition":0,"offset":0}}`))
	f.Add("consumers/settle", []byte(`{"id":"c","durable":true}`))
	f.Fuzz(func(t *testing.T, name string, body []byte) {
		r := newTestCluster(t)
		r.topics.Create("t", 3)
		if h := r.brokers[0].s.Calls()[name]; h != nil {
			_, _ = h(t.Context(), 1, body)
		}
		for _, m := range r.brokers[0].s.members.Registrar.DescribeAll(nil) {
			if err := m.Check(r.brokers[0].s.cfg.MaxTopics); err != nil {
				t.Error(err)
			}
		}
	})
}

// docs/internals/groups.md: any broker shows the positions of all partitions, and a seek or deletion through any broker reaches the
// leaders of all of them.
func TestAdminOfAllBrokers(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 12)
	r.produceAll(topic, "a")
	r.produceAll(topic, "b")
	r.brokers[0].register("c", "g", earliest, "t")
	wantOnce(t, r.drain("c", func(int) *clusterBroker { return r.brokers[2] }, true, 5), 24)
	for _, m := range r.brokers {
		detail, ok := m.describe("g")
		if !ok || len(detail.Partitions) != 12 {
			t.Fatalf("broker %d shows %+v", m.self, detail)
		}
		for _, p := range detail.Partitions {
			if p.Committed == nil || *p.Committed != 2 || p.Lag != 0 || p.Owner != "c" {
				t.Errorf("broker %d shows %+v", m.self, p)
			}
		}
		if list := listGroups(t, m.s); len(list) != 1 || list[0].Lag != 0 || list[0].Members != 1 {
			t.Errorf("broker %d lists %+v", m.self, list)
		}
	}
	seek := topology.SeekRequest{Topic: "t", To: topology.SeekEarliest}
	if _, err := r.brokers[1].s.Admin.Seek(t.Context(), "g", seek); !errors.Is(err, topology.ErrConflict) {
		t.Errorf("seek of a group with members: %v", err)
	}
	if err := r.brokers[1].s.Admin.DeleteGroup(t.Context(), "g"); !errors.Is(err, topology.ErrConflict) {
		t.Errorf("deletion of a group with members: %v", err)
	}
	if rep := r.brokers[1].do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId=c", "", ""); rep.status != 200 {
		t.Fatalf("goodbye: %d", rep.status)
	}
	changes, err := r.brokers[1].s.Admin.Seek(t.Context(), "g", seek)
	if err != nil || len(changes) != 12 {
		t.Fatalf("seek: %v, %d changes", err, len(changes))
	}
	for i, c := range changes {
		if int(c.Partition) != i || c.From == nil || *c.From != 2 || c.To != 0 {
			t.Errorf("change %d: %+v", i, c)
		}
	}
	r.brokers[0].register("c", "g", latest, "t")
	wantOnce(t, r.drain("c", func(int) *clusterBroker { return r.brokers[1] }, true, 5), 24)
	if rep := r.brokers[0].do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId=c", "", ""); rep.status != 200 {
		t.Fatalf("goodbye: %d", rep.status)
	}
	if err := r.brokers[2].s.Admin.DeleteGroup(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	for _, m := range r.brokers {
		if detail, ok := m.describe("g"); ok {
			t.Errorf("broker %d still has %+v", m.self, detail)
		}
	}
	if err := r.brokers[2].s.Admin.DeleteGroup(t.Context(), "g"); !errors.Is(err, topology.ErrUnknownGroup) {
		t.Errorf("a second deletion: %v", err)
	}
}

// docs/internals/wire.md, section 5: a client that registers its connection with each broker and polls each gets from each what that
// leads, and nothing is asked of others for it.
func TestConnectionsGetWhatTheirBrokerLeads(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 12)
	r.produceAll(topic, "v")
	got := map[string]int{}
	for i, m := range r.brokers {
		ctx, closed := m.conn()
		defer closed()
		if rep := m.do(ctx, "POST", "/v1/consumer/register", "", `{"id":"c","group":"g","topics":["t"],"onNewGroup":1}`); rep.status != 200 {
			t.Fatalf("register with broker %d: %d %s", i, rep.status, rep.body)
		}
		r.set(func() {
			r.fault = func(_ topology.Ordinal, name string) error {
				t.Errorf("%s for a consumer that its connection stands for", name)
				return nil
			}
		})
		for range 3 {
			rep := m.do(ctx, "POST", "/v1/consumer/poll", "application/json", "")
			for _, c := range rep.batches(t) {
				for _, v := range c.Values {
					got[string(v)]++
				}
			}
		}
		for p := range topology.Partition(12) {
			if third(topic.PartitionToken(p)) == i && m.committed("g", topic, p) != 1 {
				t.Errorf("broker %d has not committed partition %d by the next poll", i, p)
			}
		}
	}
	wantOnce(t, got, 12)
}

// The newest poll of a consumer wins, also where all brokers take part in it.
func TestNewestPollWinsEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 12)
		r.brokers[2].register("c", "g", earliest, "t")
		older, newer := make(chan reply), make(chan reply)
		go func() { older <- r.brokers[2].poll("c", "wait=20s", "ack=none") }()
		time.Sleep(time.Second)
		go func() { newer <- r.brokers[2].poll("c", "wait=20s", "ack=none") }()
		if rep := <-older; rep.status != 204 || rep.header.Get(httpd.ReasonHeader) != string(core.PollSuperseded) {
			t.Errorf("the older poll: %d %v", rep.status, rep.header)
		}
		time.Sleep(time.Second)
		r.produceAll(topic, "v")
		rep := <-newer
		got := map[string]int{}
		for _, v := range rep.values(t) {
			got[v[strings.Index(v, "=")+1:]]++
		}
		ack := "ack=" + rep.header.Get(pollIDHeader)
		for i := 0; i < 12; i++ {
			rep := r.brokers[2].poll("c", ack)
			for _, v := range rep.values(t) {
				got[v[strings.Index(v, "=")+1:]]++
			}
			ack = "ack=" + rep.header.Get(pollIDHeader)
		}
		wantOnce(t, got, 12)
	})
}

// docs/internals/wire.md: a goodbye is answered 200 whoever else does not answer, and says where a commit is not known to be done.
func TestLeaveWhileABrokerIsSilent(t *testing.T) {
	r := newTestCluster(t)
	r.topics.Create("t", 12)
	r.brokers[0].register("c", "g", earliest, "t")
	r.set(func() {
		r.fault = func(to topology.Ordinal, call string) error {
			if to == 2 {
				return errors.New("connection refused")
			}
			return nil
		}
	})
	rep := r.brokers[0].do(t.Context(), "POST", "/v1/consumer/goodbye?consumerId=c", "", "")
	if rep.status != 200 || string(rep.body) != "OK" || rep.header.Get(ackHeader) != string(core.AckUnknown) {
		t.Errorf("%d %s %v", rep.status, rep.body, rep.header)
	}
	for i, m := range r.brokers[:2] {
		if _, err := m.session("c"); err == nil {
			t.Errorf("broker %d still knows the member", i)
		}
	}
}
