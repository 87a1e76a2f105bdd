package consuming

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// docs/internals/groups.md, P4: what is damaged on the disk of the leader comes from another replica, and is never passed over, unless no
// replica has it.
func TestDamagedRecordsComeFromReplicas(t *testing.T) {
	r := newTestCluster(t)
	m := r.brokers[0]
	topic := r.topics.Create("t", 1)
	m.register("c", "g", earliest, "t")
	for _, v := range []string{"0", "1", "2", "3", "4", "5"} {
		m.produce(topic, 0, v)
	}
	r.set(func() { m.broken[topic.Log(0)], m.silent = data.OffsetRange{From: 2, To: 4}, true })
	m.want(m.poll("c"), "t@0=0")
	m.want(m.poll("c"), "t@1=1")
	for range 2 {
		rep := m.poll("c")
		if rep.status != 204 || rep.header.Get("Skein-Reason") != string(core.PollNotLeader) || rep.header.Get(damagedHeader) != "" {
			t.Fatalf("%d %v %s", rep.status, rep.header, rep.body)
		}
	}
	r.set(func() { m.silent = false })
	m.want(m.poll("c"), "t@2=2")
	if rep := m.do(t.Context(), "GET", "/v1/topic/t/partitions/0/records?offset=2", "", ""); rep.status != 200 || rep.header.Get(damagedHeader) != "" {
		t.Errorf("a read answers %d %v %s", rep.status, rep.header, rep.body)
	}
	r.set(func() { m.lost = true })
	rep := m.poll("c") // nobody has 3
	m.want(rep, "t@4=4")
	if got := rep.header.Get(damagedHeader); got != "t/0:3-4" {
		t.Errorf("damaged: %q", got)
	}
}

// F14.1: a new leader that cannot read a part of the positions takes it from another replica. It does not take the policy
// of the group for a position that it lacks.
func TestDamagedPositionsComeFromOthers(t *testing.T) {
	for _, missing := range []bool{false, true} {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		r.brokers[0].register("c", "g", latest, "t")
		r.brokers[0].produce(topic, 0, "0")
		r.brokers[0].produce(topic, 0, "1")
		rep := r.brokers[0].poll("c", "ack=none")
		r.brokers[0].want(rep, "t@0=0")
		r.brokers[0].want(r.brokers[0].poll("c", "ack="+rep.header.Get(pollIDHeader)), "t@1=1")
		r.brokers[0].flush()
		m := r.brokers[1]
		log := topic.Log(0).Positions()
		all := data.OffsetRange{To: r.logs.Info(log).HighWatermark}
		r.set(func() {
			m.silent = true
			if missing {
				m.missing[log] = all
			} else {
				m.broken[log] = all
			}
		})
		r.lead(0, 1)
		if rep := m.poll("c", "ack=none"); rep.status != 204 || rep.header.Get("Skein-Reason") != string(core.PollNotLeader) {
			t.Errorf("without the positions: %d %v %s", rep.status, rep.header, rep.body)
		}
		r.set(func() { m.silent = false })
		m.want(m.poll("c", "ack=none"), "t@1=1")
		if got := m.committed("g", topic, 0); got != 1 {
			t.Errorf("missing %v: the new leader has the position %d, want 1", missing, got)
		}
	}
}

// newDamagedCluster returns a cluster that has lost the first of the given records of topic t.
func newDamagedCluster(t *testing.T, records int) *testCluster {
	r := newTestCluster(t)
	topic, m := r.topics.Create("t", 1), r.brokers[0]
	for i := range records {
		m.produce(topic, 0, fmt.Sprint(i))
	}
	r.set(func() { m.broken[topic.Log(0)], m.lost = data.OffsetRange{To: 1}, true })
	return r
}

// A successful redelivery closes the dead letter, so a failed one must return an error.
func TestDamagedRecordIsNotRedelivered(t *testing.T) {
	r := newDamagedCluster(t, 2)
	r.brokers[0].register("c", "g", latest, "t")
	for _, b := range r.brokers[:2] { // the leader and a proxy
		for offset, want := range []error{topology.ErrGone, nil} {
			err := b.s.Admin.Redeliver(t.Context(), "g", topology.RedeliverRequest{Topic: "t", Offset: topology.Offset(offset)})
			if !errors.Is(err, want) {
				t.Errorf("offset %d at broker %d: got %v, want %v", offset, b.self, err, want)
			}
		}
	}
}

func TestGroupStreamReportsDamage(t *testing.T) {
	integration.Test(t)
	for entry := range 2 {
		for records := 1; records <= 2; records++ {
			t.Run(fmt.Sprintf("broker%d/records%d", entry, records), func(t *testing.T) {
				t.Parallel()
				b := newDamagedCluster(t, records).brokers[entry]
				s, _ := openStream(t, b.listen(), "/v1/topic/t/stream?group=g&consumerId=c", "")
				if e := s.next(); e.name != "skipped" || !strings.Contains(e.data, core.SkipDamaged) {
					t.Fatalf("first event %+v, want skipped", e)
				}
				if records == 1 {
					topic, _ := b.topics.Lookup("t")
					b.produce(topic, 0, "1")
				}
				s.want("0@1=1")
			})
		}
	}
}

func TestEmptyProxiedPollReportsDamage(t *testing.T) {
	for first := range 2 {
		b := newDamagedCluster(t, 1).brokers[1]
		b.register("c", "g", earliest, "t")
		b.askFirst(2 * first)
		if got := b.poll("c").header.Values(damagedHeader); len(got) != 1 || got[0] != "t/0:0-1" {
			t.Errorf("rotation %d: damaged %q, want t/0:0-1", first, got)
		}
	}
}
