package consuming

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/codec/codectest"
)

// docs/internals/groups.md: a nack works through any broker, with and without the id of the answer, and the record comes again through any.
func TestNackThroughAnyBroker(t *testing.T) {
	for name, ack := range map[string]bool{"with ack": true, "without ack": false} {
		t.Run(name, func(t *testing.T) {
			r := newTestCluster(t)
			topic := r.topics.Create("t", 3)
			r.brokers[0].register("c", "g", earliest, "t")
			r.produceAll(topic, "v")
			rejected := map[string]int{}
			for i := range 3 {
				got, id := r.brokers[1].pollRecords("c", "none")
				if len(got) != 1 {
					t.Fatalf("got %v", got)
				}
				p := int(got[0][len(got[0])-2] - '0') // 0="v-2"
				named := id
				if !ack {
					named = ""
				}
				mustStatus(t, r.brokers[(i+2)%3].nack("c", named, "0", fmt.Sprintf("t/%d@0", p)), 204)
				r.quiet("c")
				mustStatus(t, r.brokers[2].do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", ""), 204)
				for {
					got, id = r.brokers[i].pollRecords("c", "none")
					if len(got) == 1 && strings.HasSuffix(got[0], "x2") {
						break
					}
					if len(got) == 0 {
						t.Fatal("the refused record did not come again")
					}
					r.quiet("c")
				}
				rejected[got[0]]++
				r.quiet("c")
				mustStatus(t, r.brokers[i].do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", ""), 204)
			}
			wantOnce(t, rejected, 3)
			if got, _ := r.brokers[0].pollRecords("c", "none"); len(got) != 0 {
				t.Errorf("got %v", got)
			}
		})
	}
}

// P8: a nack that was answered is there whoever leads next, and one that no leader can store is not answered as if it were.
func TestNackSurvivesItsLeader(t *testing.T) {
	now := time.Now()
	r := newTestCluster(t, func(c *testConfig) { c.Now = func() time.Time { return now } })
	topic := r.topics.Create("t", 1)
	r.brokers[0].register("c", "g", earliest, "t")
	r.brokers[0].produce(topic, 0, "0", "1", "2")
	_, id := r.brokers[1].pollRecords("c", "none")
	mustStatus(t, r.brokers[1].nack("c", id, "1h", "t/0@1"), 204)
	r.lead(0, 2)
	if rep := r.brokers[1].nack("c", id, "1h", "t/0@2"); rep.status != 503 && rep.status != 409 && rep.status != 421 {
		t.Errorf("a nack of an answer of a leader before: %d %s", rep.status, rep.body)
	}
	got, id := r.brokers[1].pollRecords("c", "none")
	r.brokers[1].wantRecords(got, "0=0", "2=2")
	got, _ = r.brokers[0].pollRecords("c", id)
	r.brokers[0].wantRecords(got)
	r.brokers[2].flush()
	now = now.Add(2 * time.Hour)
	r.brokers[2].s.store.RecheckRetries()
	r.lead(0, 1)
	got, id = r.brokers[0].pollRecords("c", "none")
	r.brokers[0].wantRecords(got, "1=1x2")
	// The log takes no writes: the nack is not answered, and is tried again.
	r.logs.Locked(func() {
		r.logs.FailAppend = func(topology.LogID) error { return topology.ErrUnavailable }
	})
	mustStatus(t, r.brokers[0].nack("c", id, "1h", "t/0@1"), 503)
	r.logs.Locked(func() {
		r.logs.FailAppend = nil
	})
	mustStatus(t, r.brokers[0].nack("c", id, "1h", "t/0@1"), 204)
	r.lead(0, 0)
	if detail, _ := r.brokers[2].s.Admin.Group(t.Context(), "g"); detail.Partitions[0].Retries != 1 {
		t.Errorf("broker 2 shows %+v", detail.Partitions)
	}
	got, _ = r.brokers[2].pollRecords("c", "none")
	r.brokers[2].wantRecords(got)
}

// A long poll through another broker is woken when a retry is due, and by one that a broker sends back.
func TestRetryWakesLongPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		stop := r.run()
		defer stop()
		r.brokers[2].register("c", "g", earliest, "t")
		r.brokers[0].produce(topic, 0, "0")
		_, id := r.brokers[2].pollRecords("c", "none")
		mustStatus(t, r.brokers[2].nack("c", id, "5s"), 204)
		began := time.Now()
		got, id := r.brokers[2].pollRecords("c", id, "wait=20s")
		r.brokers[2].wantRecords(got, "0=0x2")
		if took := time.Since(began); took < 4900*time.Millisecond || took > 5100*time.Millisecond {
			t.Errorf("it came after %s", took)
		}
		done := make(chan []string)
		go func() {
			got, _ := r.brokers[2].pollRecords("c", id, "wait=20s")
			done <- got
		}()
		time.Sleep(time.Second)
		if err := r.brokers[1].s.Admin.Redeliver(t.Context(), "g", topology.RedeliverRequest{Topic: "t"}); err != nil {
			t.Fatal(err)
		}
		r.brokers[2].wantRecords(<-done, "0=0x2")
		if err := r.brokers[1].s.Admin.Redeliver(t.Context(), "g", topology.RedeliverRequest{Topic: "t", Offset: 1}); !errors.Is(err, topology.ErrGone) {
			t.Errorf("redelivery of what is not there: %v", err)
		}
		if err := r.brokers[1].s.Admin.Redeliver(t.Context(), "nobody", topology.RedeliverRequest{Topic: "t"}); !errors.Is(err, topology.ErrUnknownGroup) {
			t.Errorf("redelivery to a group that is unknown: %v", err)
		}
	})
}

// Settings are known to all brokers, survive those who decided, and are deleted with the group.
func TestSettingsOfGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		stop := r.run()
		defer func() { stop() }()
		time.Sleep(2 * time.Second)
		groups := []string{"a", "b", "c", "d", "e", "f"}
		for i, g := range groups {
			set, err := r.brokers[i%3].s.Admin.PatchGroup(t.Context(), g, fmt.Appendf(nil, `{"maxDeliveries":%d}`, 10+i))
			if err != nil || set.MaxDeliveries != 10+i || set.RetryDelay != topology.Duration(time.Second) {
				t.Fatalf("group %s: %+v, %v", g, set, err)
			}
		}
		check := func() {
			t.Helper()
			for _, m := range r.brokers {
				for i, g := range groups {
					if set, known := m.s.settings.Get(g); !known || set.MaxDeliveries != 10+i {
						t.Errorf("broker %d has %+v of group %s (known %v)", m.self, set, g, known)
					}
					if set, err := m.s.Admin.GroupSettings(t.Context(), g); err != nil || set.MaxDeliveries != 10+i {
						t.Errorf("broker %d says %+v of group %s: %v", m.self, set, g, err)
					}
				}
			}
		}
		check()
		for third := range 3 {
			r.lead(third, topology.Ordinal((third+1)%3))
		}
		time.Sleep(12 * time.Second)
		check()
		stop()
		for _, m := range r.brokers {
			m.kv.Forget()
			m.open()
		}
		stop = r.run()
		time.Sleep(12 * time.Second)
		check()
		for body, want := range map[string]string{
			`{"maxDeliveries":-1}`: "must be between 0", `{"retryDelay":"10m"}`: "must be between retryDelay", `{"deadLetterTopic":"__skein.x"}`: "reserved", `{"x":1}`: "one of maxDeliveries",
		} {
			if _, err := r.brokers[0].s.Admin.PatchGroup(t.Context(), "a", []byte(body)); !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", body, err)
			}
		}
		if err := r.brokers[0].s.Admin.DeleteGroup(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for _, m := range r.brokers {
			if set, _ := m.s.settings.Get("a"); set.MaxDeliveries != 5 {
				t.Errorf("broker %d has %+v of a deleted group", m.self, set)
			}
		}
	})
}

// The form of stored batches tells what is left out, and a retry is an item of one record.
func TestItemsOfRetries(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, "0", "1", "2", "3")
	_, id := w.pollRecords("c", "none")
	mustStatus(t, w.nack("c", id, "1h", "t/0@1"), 204)
	mustStatus(t, w.nack("c", id, "0", "t/0@3"), 204)
	rep := w.do(context.Background(), "POST", "/v1/consumer/poll?consumerId=c&ack=none", codec.BatchType, "")
	mustStatus(t, rep, http.StatusOK)
	items := codectest.ParseBatches(t, rep.body)
	if len(items) != 2 || items[0].First != 3 || items[0].Next != 4 || items[0].Deliveries != 2 || len(items[0].Excluded) != 0 ||
		items[1].First != 0 || items[1].Next != 4 || items[1].Deliveries != 1 || fmt.Sprint(items[1].Excluded) != "[1 3]" {
		t.Errorf("%+v", items)
	}
	// The same in the other forms: each run of records that follow one another is an item.
	rep = w.poll("c", "ack=none")
	var plain []jsonBatch
	if err := json.Unmarshal(rep.body, &plain); err != nil {
		t.Fatal(err)
	}
	var starts []string
	for _, c := range plain {
		starts = append(starts, fmt.Sprint(c.StartOffset, c.Values))
	}
	if len(plain) != 3 {
		t.Errorf("items %v", starts)
	}
}

// What is sent back to a group comes in its stream, also below the committed offset.
func TestRetriesInStreams(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	// Without a grace, the first stream's leave races with the second stream.
	r := newTestCluster(t, func(c *testConfig) { c.RejoinGrace = 3 * time.Second })
	topic := r.topics.Create("orders", 3)
	addrs := r.listen3()
	defer r.run()()
	s, _ := openStream(t, addrs[0], "/v1/topic/orders/stream?group=g&from=earliest&consumerId=c", "")
	s.begun()
	for round := range 3 {
		r.produceAll(topic, fmt.Sprint(round))
	}
	s.values(9)
	r.brokers[2].wantAck(204, "commit", s.last, "")
	again := func(offset topology.Offset) {
		t.Helper()
		if err := r.brokers[2].s.Admin.Redeliver(t.Context(), "g", topology.RedeliverRequest{Topic: "orders", Partition: 1, Offset: offset}); err != nil {
			t.Fatal(err)
		}
	}
	again(1)
	s.want(`1@1="1-1"`)
	last := s.last
	s.close()
	again(0)
	s, _ = openStream(t, addrs[1], "/v1/topic/orders/stream?group=g&from=earliest&consumerId=c", last)
	var got []string
	for !strings.Contains(fmt.Sprint(got), `1@0="0-1"`) { // the other one may come twice
		got = append(got, s.values(1)...)
	}
	r.produceAll(topic, "3")
	for !slices.Contains(got, `0@3="3-0"`) || !slices.Contains(got, `1@3="3-1"`) || !slices.Contains(got, `2@3="3-2"`) {
		got = append(got, s.values(1)...)
	}
	r.brokers[2].wantAck(204, "commit", s.last, "")
	r.settled("g", topic)
	s.close()
}

// P2: a record that its leader does not hold yet is not gone. It comes again once it is there.
func TestRetryThatItsLeaderLacks(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	m := r.brokers[0]
	m.register("c", "g", earliest, "t")
	m.produce(topic, 0, "0", "1")
	got, id := m.pollRecords("c", "none")
	m.wantRecords(got, "0=0", "1=1")
	mustStatus(t, m.nack("c", id, "0", "t/0@1"), 204)
	r.set(func() { m.ends = map[topology.LogID]topology.Offset{topic.Log(0): 0} })
	got, _ = m.pollRecords("c", id)
	m.wantRecords(got)
	r.set(func() { m.ends = nil })
	got, _ = m.pollRecords("c", "none")
	m.wantRecords(got, "1=1x2")
}
