package consuming

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// P8: without a lease no records and no commits, and the lease is checked again just before the answer is written.
func TestLease(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1) // led by broker 0
	m := r.brokers[0]
	m.register("c", "g", earliest, "t")
	m.produce(topic, 0, "1", "2")
	first := m.poll("c", "maxRecords=1")
	m.want(first, "t@0=1")
	r.set(func() { m.unleased = true })
	if rep := m.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+first.header.Get(pollIDHeader), "", ""); rep.status != 503 {
		t.Errorf("commit without a lease: %d %s", rep.status, rep.body)
	}
	rep := m.poll("c")
	if rep.status != 204 || rep.header.Get("Retry-After") == "" || rep.header.Get(httpd.ReasonHeader) != string(core.PollNotLeader) {
		t.Errorf("poll without a lease: %d %v", rep.status, rep.header)
	}
	r.set(func() { m.unleased = false })
	m.want(m.poll("c"), "t@0=1", "t@1=2") // delivered again
	m.produce(topic, 0, "3")
	r.logs.FailRead = func(topology.LogID) error { // the lease ends while records are read
		r.set(func() { m.unleased = true })
		return nil
	}
	if rep := m.poll("c"); rep.status != 204 || rep.header.Get(httpd.ReasonHeader) != string(core.PollNotLeader) {
		t.Errorf("the lease was lost before the answer was written: %d %s", rep.status, rep.body)
	}
}

func (m *clusterBroker) want(rep reply, values ...string) {
	m.t.Helper()
	if got := rep.values(m.t); !slices.Equal(got, values) {
		m.t.Errorf("got %v, want %v", got, values)
	}
}

// F14.1: a new leader serves a partition when its view covers the positions log up to the begin of its generation, and
// never by the reset policy before. What was committed is not delivered again, what was not is.
func TestLeadershipMoves(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.brokers[0].produce(topic, 0, "0")
	r.brokers[0].produce(topic, 0, "1")
	r.brokers[0].produce(topic, 0, "2")
	r.brokers[0].register("c", "g", latest, "t") // at 3
	r.brokers[0].produce(topic, 0, "3")
	r.brokers[0].produce(topic, 0, "4")
	first := r.brokers[0].poll("c", "maxRecords=1")
	r.brokers[0].want(first, "t@3=3")
	second := r.brokers[0].poll("c", "maxRecords=1", "ack="+first.header.Get(pollIDHeader))
	r.brokers[0].want(second, "t@4=4")
	r.brokers[0].flush()

	r.set(func() { r.brokers[1].partial = true })
	r.lead(0, 1)
	for _, m := range r.brokers {
		r.quiet("c")
		if rep := m.poll("c", "ack=none"); rep.status != 204 || rep.header.Get(httpd.ReasonHeader) != string(core.PollNotLeader) {
			t.Errorf("broker %d serves before the positions are there: %d %s", m.self, rep.status, rep.body)
		}
	}
	// The old leader commits nothing for the generation that is over.
	if rep := r.brokers[0].do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+second.header.Get(pollIDHeader), "", ""); rep.status == 204 {
		t.Errorf("the old leader took a commit")
	}
	r.set(func() { r.brokers[1].partial = false })
	r.quiet("c")
	r.brokers[2].want(r.brokers[2].poll("c", "ack=none"), "t@4=4")
	if got := r.brokers[1].committed("g", topic, 0); got != 4 {
		t.Errorf("the new leader has the position %d, want 4", got)
	}

	// And back: what the other leader committed counts, not the view that this one had.
	last := r.brokers[1].poll("c", "ack=none")
	r.brokers[1].want(last, "t@4=4")
	if rep := r.brokers[2].do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+last.header.Get(pollIDHeader), "", ""); rep.status != 204 {
		t.Fatalf("commit through another broker: %d %s", rep.status, rep.body)
	}
	r.lead(0, 0)
	if rep := r.brokers[0].poll("c"); rep.status != 204 {
		t.Errorf("a committed record came again: %s", rep.body)
	}
	if got := r.brokers[0].committed("g", topic, 0); got != 5 {
		t.Errorf("back at the first leader the position is %d, want 5", got)
	}
}

// A group that registers while nobody leads a partition begins there where the log stood then, not where it stands when
// somebody leads it at last, and not at its beginning; whatever the clocks of the clients say that made the batches (docs/internals/storage.md).
func TestDeferredInitialOffset(t *testing.T) {
	for _, off := range []time.Duration{0, -24 * time.Hour, 24 * time.Hour} {
		t.Run(off.String(), func(t *testing.T) { testLateDecision(t, off) })
	}
}

func testLateDecision(t *testing.T, off time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.logs.ClockSkew = off
		topic := r.topics.Create("t", 1)
		r.brokers[0].produce(topic, 0, "0")
		r.brokers[0].produce(topic, 0, "1")
		time.Sleep(time.Minute)
		r.lead(0, -1)
		r.brokers[1].register("c", "g", latest, "t")
		time.Sleep(5 * time.Second)
		r.brokers[0].produce(topic, 0, "2")
		time.Sleep(5 * time.Second)
		r.lead(0, 2)
		r.brokers[1].want(r.brokers[1].poll("c"), "t@2=2")
	})
}

// P2, P4: what this broker lacks comes from another replica. While none sends it, it is not passed over.
func TestMissingRecordsComeFromReplicas(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	m := r.brokers[0]
	for i := range 6 {
		m.produce(topic, 0, fmt.Sprint(i))
	}
	m.register("c", "g", earliest, "t")
	r.set(func() { m.missing[topic.Log(0)], m.silent = data.OffsetRange{From: 2, To: 4}, true })
	got := []string{}
	for range 8 {
		rep := m.poll("c")
		if rep.status != 200 && rep.status != 204 {
			t.Fatalf("%d %s", rep.status, rep.body)
		}
		got = append(got, rep.values(t)...)
	}
	if want := []string{"t@0=0", "t@1=1"}; !slices.Equal(got, want) {
		t.Errorf("before the gap came %v, want %v", got, want)
	}
	path := "/v1/topic/t/partitions/0/records?offset="
	if rep := m.do(context.Background(), "GET", path+"2", "", ""); rep.status != 503 {
		t.Errorf("a read in the gap: %d %s", rep.status, rep.body)
	}
	if rep := m.do(context.Background(), "GET", path+"0", "", ""); rep.status != 200 || rep.header.Get(nextHeader) != "2" {
		t.Errorf("a read up to the gap: %d, next %s", rep.status, rep.header.Get(nextHeader))
	}
	r.set(func() { m.silent = false })
	for range 5 {
		got = append(got, m.poll("c").values(t)...)
	}
	if want := []string{"t@0=0", "t@1=1", "t@2=2", "t@3=3", "t@4=4", "t@5=5"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if rep := m.do(context.Background(), "GET", path+"0", "", ""); rep.status != 200 || rep.header.Get(nextHeader) != "6" {
		t.Errorf("a read over the gap: %d, next %s: %s", rep.status, rep.header.Get(nextHeader), rep.body)
	}
	// Reads by offset go on without a leader (P8).
	r.lead(0, -1)
	if rep := m.do(context.Background(), "GET", path+"4", "", ""); rep.status != 200 {
		t.Errorf("a read without a leader: %d", rep.status)
	}
}

// A broker that hears of a topic later than of a group that registered for it does not take the topic for new: a group that
// begins at the end begins where the log stood when it registered, also on what that broker leads.
func TestTopicThatIsLearnedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		topic.Created = time.Now()
		r.topics.Update(topic)
		r.set(func() { r.brokers[0].ignorant = true })
		r.brokers[0].produce(topic, 0, "0")
		r.brokers[0].produce(topic, 0, "1")
		time.Sleep(time.Minute)
		r.brokers[1].register("c", "g", latest, "t")
		time.Sleep(5 * time.Second)
		r.brokers[0].produce(topic, 0, "2")
		time.Sleep(5 * time.Second)
		r.set(func() { r.brokers[0].ignorant = false })
		r.brokers[1].want(r.brokers[1].poll("c"), "t@2=2")
		// But one that was made after the registration is.
		r.brokers[1].register("d", "h", latest, "u")
		time.Sleep(5 * time.Second)
		fresh := r.topics.Create("u", 1)
		r.brokers[0].produce(fresh, 0, "7")
		r.brokers[1].want(r.brokers[1].poll("d"), "u@0=7")
	})
}

// A read of a log that this broker has nothing of goes to the leader.
func TestReadElsewhere(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	m := r.brokers[1]
	r.set(func() { m.bare = true })
	r.brokers[0].produce(topic, 0, "1", "2")
	rep := m.do(context.Background(), "GET", "/v1/topic/t/partitions/0/records?offset=1", "", "")
	if rep.status != 200 || rep.header.Get(nextHeader) != "2" || !strings.Contains(string(rep.body), `"offset":1`) {
		t.Errorf("%d %v %s", rep.status, rep.header, rep.body)
	}
	if rep := m.do(context.Background(), "GET", "/v1/topic/t/partitions/0/records?offset=9", "", ""); rep.status != 416 {
		t.Errorf("outside the log: %d %s", rep.status, rep.body)
	}
}

// A broker that was a replica, until the cluster grew, holds the beginning of a log and hears of nothing new: reads through it
// have all there is, and wait for what comes.
func TestReadThroughAFormerReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		m := r.brokers[1]
		r.brokers[0].produce(topic, 0, "1", "2")
		r.set(func() { m.copied = map[topology.LogID]topology.Offset{topic.Log(0): 2} })
		r.brokers[0].produce(topic, 0, "3")
		for query, next := range map[string]string{"": "3", "offset=0": "3", "last=1": "3", "offset=2": "3", "time=0": "3"} {
			rep := m.do(t.Context(), "GET", "/v1/topic/t/partitions/0/records?"+query, "", "")
			if rep.status != 200 || rep.header.Get(nextHeader) != next || !strings.Contains(string(rep.body), `"highWatermark":3`) || !strings.Contains(string(rep.body), `"offset":2`) {
				t.Errorf("%q: %d %v %s", query, rep.status, rep.header, rep.body)
			}
		}
		waits := make(chan reply)
		go func() {
			waits <- m.do(t.Context(), "GET", "/v1/topic/t/partitions/0/records?offset=3&wait=20s", "", "")
		}()
		synctest.Wait()
		r.brokers[0].produce(topic, 0, "4")
		if rep := <-waits; rep.header.Get(nextHeader) != "4" {
			t.Errorf("a read that waited: %d %v %s", rep.status, rep.header, rep.body)
		}
		r.set(func() { r.leaders[0] = -1 }) // then it has what it has
		if rep := m.do(t.Context(), "GET", "/v1/topic/t/partitions/0/records", "", ""); !strings.Contains(string(rep.body), `"highWatermark":2`) {
			t.Errorf("without a leader: %d %v %s", rep.status, rep.header, rep.body)
		}
	})
}

// A broker that was alone stores few positions. Once there are others, a group goes on where it was on all partitions, though it
// asks for what comes from now on where it is new; a group that is new begins there.
func TestGroupOfABrokerThatWasAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 12)
		alone := &testBroker{t: t, topics: r.topics, logs: r.logs, kv: r.brokers[0].kv}
		alone.cfg = testConfig{Topics: r.topics, Logs: r.logs, Config: Config{Appender: r.logs, KV: alone.kv}, viewConfig: viewConfig{Leadership: &fakeLead{version: 1}}}
		alone.open()
		alone.register("c", "g", latest, "t")
		r.produceAll(topic, "v")
		alone.flush()
		time.Sleep(time.Minute)
		r.brokers[0].open()
		for i := range 3 {
			r.lead(i, topology.Ordinal(i))
		}

		r.set(func() { r.down[0] = true }) // who can tell what the group had
		r.brokers[1].register("c", "g", latest, "t")
		if rep := r.brokers[1].poll("c", "ack=none"); rep.status != 204 || rep.header.Get(httpd.ReasonHeader) != string(core.PollNotLeader) {
			t.Errorf("while it is not known where the group begins: %d %v %s", rep.status, rep.header, rep.body)
		}
		r.set(func() { r.down[0] = false })
		r.brokers[0].register("c", "g", latest, "t")
		r.brokers[2].register("new", "h", latest, "t")
		time.Sleep(time.Minute)
		wantOnce(t, r.drain("c", func(i int) *clusterBroker { return r.brokers[i%3] }, true, 6), 12)
		wantOnce(t, r.drain("new", func(i int) *clusterBroker { return r.brokers[i%3] }, true, 6), 0)
		r.produceAll(topic, "w")
		wantOnce(t, r.drain("new", func(i int) *clusterBroker { return r.brokers[i%3] }, true, 6), 12)
	})
}
