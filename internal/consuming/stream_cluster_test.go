package consuming

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// listen3 serves all brokers of r.
func (r *testCluster) listen3() (addrs []string) {
	for _, m := range r.brokers {
		addrs = append(addrs, m.listen())
	}
	return addrs
}

// A stream goes through any broker, also one that has nothing of the topic, and over a change of leaders.
func TestStreamThroughAnyBroker(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("orders", 6)
	r.set(func() { r.brokers[1].bare, r.leaders[1] = true, 2 })
	addrs := r.listen3()
	r.produceAll(topic, "a")
	var streams []*reader
	for _, addr := range addrs {
		s, _ := openStream(t, addr, "/v1/topic/orders/stream?from=earliest", "")
		streams = append(streams, s)
	}
	want := func(round string, offset int) {
		t.Helper()
		var list []string
		for p := range 6 {
			list = append(list, fmt.Sprintf(`%d@%d="%s-%d"`, p, offset, round, p))
		}
		for i, s := range streams {
			if got := s.values(6); !slices.Equal(got, list) {
				t.Errorf("through broker %d: %v, want %v", i, got, list)
			}
		}
	}
	want("a", 0)
	r.produceAll(topic, "b")
	want("b", 1)
	r.lead(1, 0)
	r.produceAll(topic, "c")
	want("c", 2)
	r.set(func() { r.down[2] = true; r.leaders[2] = 0 })
	for i := range streams {
		if i == 2 { // the others do not reach it, but it goes on with what it has itself
			continue
		}
		r.brokers[i].s.LeadershipChanged()
	}
	r.produceAll(topic, "d")
	streams = streams[:2]
	want("d", 3)

	// What the client has from one broker it need not get again from another.
	last := streams[0].last
	r.produceAll(topic, "e")
	streams[0], _ = openStream(t, addrs[1], "/v1/topic/orders/stream", last)
	want("e", 4)
}

// The end is where the leader says: a follower may not know of it yet.
func TestStreamBeginsWhereItsLeaderStands(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("orders", 3)
	r.produceAll(topic, "a")
	r.set(func() { r.brokers[0].bare, r.leaders[0] = true, 1 })
	addrs := r.listen3()
	for _, from := range []string{"", "?from=latest", "?time=4102444800000"} {
		s, _ := openStream(t, addrs[0], "/v1/topic/orders/stream"+from, "")
		s.begun()
		id, err := core.ParseStreamPosition(s.last)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range id.Partitions {
			if p.Next != r.logs.Info(topic.Log(p.Partition)).HighWatermark {
				t.Errorf("%q begins at %d of %d", from, p.Next, p.Partition)
			}
		}
	}
	if _, rep := openStream(t, addrs[0], "/v1/topic/orders/stream?partition=1&offset=100000", ""); rep.status != 416 {
		t.Errorf("an offset that its leader does not have: %d %s", rep.status, rep.body)
	}
}

// settled waits until the group has committed all of a topic.
func (r *testCluster) settled(group string, t topology.Topic) {
	r.t.Helper()
	deadline := time.Now().Add(15 * time.Second)
	for {
		behind := ""
		for p := range topology.Partition(t.Partitions) {
			leader, _ := r.brokers[0].Leader(t.PartitionToken(p))
			at := r.brokers[leader].committed(group, t, p)
			if end := r.logs.Info(t.Log(p)).HighWatermark; at != end {
				behind += fmt.Sprintf(" %d: %d of %d", p, at, end)
			}
		}
		if behind == "" {
			return
		}
		if time.Now().After(deadline) {
			r.t.Fatalf("not committed:%s", behind)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (r *testCluster) members(group string) int {
	n := 0
	for _, m := range r.brokers {
		for _, g := range m.s.members.Table.LiveGroups() {
			g.Lock()
			if g.Name == group {
				n = max(n, len(g.Members))
			}
			g.Unlock()
		}
	}
	return n
}

// Streams of one group share its partitions, whichever broker each goes through, and commit what their clients acknowledge.
func TestStreamsOfAGroup(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	r := newTestCluster(t)
	topic := r.topics.Create("orders", 6)
	addrs := r.listen3()
	defer r.run()()
	a, _ := openStream(t, addrs[0], "/v1/topic/orders/stream?group=g&consumerId=a", "")
	a.begun()
	b, _ := openStream(t, addrs[1], "/v1/topic/orders/stream?group=g&consumerId=c", "")
	b.begun()
	if n := r.members("g"); n != 2 {
		t.Fatalf("the group has %d members", n)
	}
	for round := range 20 {
		r.produceAll(topic, fmt.Sprint(round))
	}
	var mu sync.Mutex
	got, byPartition := map[string]int{}, map[topology.Partition]map[int]bool{}
	var all sync.WaitGroup
	for i, s := range []*reader{a, b} {
		all.Go(func() {
			for {
				select {
				case e, ok := <-s.events:
					if !ok {
						return
					}
					if e.id != "" {
						s.last = e.id
					}
					if e.data == "" || e.comment {
						continue
					}
					rec := e.record(t)
					mu.Lock()
					got[fmt.Sprintf("%d@%d", rec.Partition, rec.Offset)]++
					if byPartition[rec.Partition] == nil {
						byPartition[rec.Partition] = map[int]bool{}
					}
					byPartition[rec.Partition][i] = true
					n := len(got)
					mu.Unlock()
					if n == 120 {
						return
					}
				case <-time.After(time.Second):
					mu.Lock()
					n := len(got)
					mu.Unlock()
					if n == 120 {
						return
					}
				}
			}
		})
	}
	all.Wait()
	wantOnce(t, got, 120)
	for p, by := range byPartition {
		if len(by) != 1 {
			t.Errorf("partition %d went to both", p)
		}
	}
	mustStatus(t, r.brokers[2].do(t.Context(), "POST", "/v1/consumer/commit?consumerId=a&ack="+a.last, "", ""), 204)
	r.brokers[2].wantAck(204, "commit", b.last, "")
	r.settled("g", topic)

	// The other gets all when one goes.
	a.close()
	deadline := time.Now().Add(10 * time.Second)
	for r.members("g") != 1 {
		if time.Now().After(deadline) {
			t.Fatal("the member stays whose stream has ended")
		}
		time.Sleep(10 * time.Millisecond)
	}
	r.produceAll(topic, "last")
	b.want(`0@20="last-0"`, `1@20="last-1"`, `2@20="last-2"`, `3@20="last-3"`, `4@20="last-4"`, `5@20="last-5"`)
	r.brokers[2].wantAck(204, "commit", b.last, "")
	r.settled("g", topic)
	b.close()
}

// A client that acknowledges its events gets none of them twice, whichever broker it reconnects to.
func TestStreamOfAGroupResumes(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	r := newTestCluster(t, func(cfg *testConfig) { cfg.RejoinGrace = 3 * time.Second })
	topic := r.topics.Create("orders", 3)
	addrs := r.listen3()
	defer r.run()()
	s, _ := openStream(t, addrs[0], "/v1/topic/orders/stream?group=g&consumerId=c", "")
	s.begun()
	for round := range 5 {
		r.produceAll(topic, fmt.Sprint(round))
		s.values(3)
		r.brokers[2].wantAck(204, "commit", s.last, "")
		s.close()
		s, _ = openStream(t, addrs[(round+1)%3], "/v1/topic/orders/stream?group=g&consumerId=c", s.last)
	}
	r.produceAll(topic, "last")
	s.want(`0@5="last-0"`, `1@5="last-1"`, `2@5="last-2"`)
	r.brokers[2].wantAck(204, "commit", s.last, "")
	if n := r.members("g"); n != 1 {
		t.Errorf("the group has %d members", n)
	}
	r.settled("g", topic)

	// A newer stream of the same consumer ends the one before, through any broker.
	x, _ := openStream(t, addrs[0], "/v1/topic/orders/stream?group=h&consumerId=x&from=latest", "")
	x.begun()
	y, _ := openStream(t, addrs[0], "/v1/topic/orders/stream?group=h&consumerId=x&from=latest", "")
	y.begun()
	x.ended()
	z, _ := openStream(t, addrs[1], "/v1/topic/orders/stream?group=h&consumerId=x&from=latest", "")
	z.begun()
	y.ended()
	r.produceAll(topic, "z")
	z.want(`0@6="z-0"`, `1@6="z-1"`, `2@6="z-2"`)
}

// Reading a stream commits nothing, so the next member gets the records of one that has died.
func TestStreamOfAClientThatDiesBeforeItAcks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t).onClientPort()
		defer r.run()()
		topic := r.topics.Create("t", 1)
		r.brokers[0].produce(topic, 0, "0", "1")
		first, disconnect := r.brokers[1].pipeStream("/v1/topic/t/stream?group=g&consumerId=first", "")
		if events := first.arrived(); len(events) != 2 {
			t.Fatalf("a new group got %d of 2 records", len(events))
		}
		disconnect()
		next, _ := r.brokers[2].pipeStream("/v1/topic/t/stream?group=g&consumerId=next", "")
		next.want("0@0=0", "0@1=1")
	})
}

// A record that was refused comes in a stream of the group, with the number of its delivery, whoever has refused it.
func TestStreamShowsNackedRecords(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("orders", 3)
	r.produceAll(topic, "a")
	addrs := r.listen3()
	defer r.run()()
	r.brokers[0].register("c", "g", earliest, "orders")
	rep := r.brokers[0].poll("c", "ack=none")
	if len(rep.values(t)) == 0 {
		t.Fatalf("poll: %d %s", rep.status, rep.body)
	}
	nack := r.brokers[0].do(t.Context(), "POST", "/v1/consumer/nack?consumerId=c", "", `{"ack":"`+rep.header.Get(pollIDHeader)+`","delay":"10ms"}`)
	if nack.status != 204 {
		t.Fatalf("nack: %d %s", nack.status, nack.body)
	}
	r.brokers[0].do(t.Context(), "POST", "/v1/consumer/goodbye?consumerId=c&ack="+rep.header.Get(pollIDHeader), "", "")
	s, _ := openStream(t, addrs[1], "/v1/topic/orders/stream?group=g&consumerId=s", "")
	again := 0
	for seen := map[topology.Partition]bool{}; len(seen) < 3; {
		e := s.next()
		seen[e.record(t).Partition] = true
		if strings.Contains(e.data, `"deliveries":2,`) {
			again++
		}
	}
	if again != 1 {
		t.Errorf("%d records come again, want the one that was refused", again)
	}
}
