package consuming

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A consumer stays registered while a cluster of one grows. The new leaders find no offsets for their
// partitions, and must not apply the reset policy again.
func TestClusterOfOneGrowsUnderAConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 12)
		r.set(func() {
			r.replicas = []topology.Ordinal{0}
			r.leaders = [3]topology.Ordinal{}
			r.down[1], r.down[2] = true, true
		})
		r.brokers[0].register("c", "g", latest, "t")
		if _, n := r.logs.Counts(); n != 1 {
			t.Errorf("%d offsets are stored, want 1", n)
		}
		r.produceAll(topic, "v")
		time.Sleep(time.Minute)

		r.set(func() {
			r.replicas = []topology.Ordinal{0, 1, 2}
			clear(r.down)
		})
		for i := range 3 {
			r.lead(i, topology.Ordinal(i))
		}
		wantOnce(t, r.drain("c", func(i int) *clusterBroker { return r.brokers[i%3] }, true, 6), 12)
	})
}

// The new leaders report the lag of a group that does not poll them.
func TestIdleGroupKeepsItsLagWhenAClusterOfOneGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, func(c *testConfig) { c.CanGrow = true })
		topic := r.topics.Create("t", 12)
		r.set(func() {
			r.replicas = []topology.Ordinal{0}
			r.leaders = [3]topology.Ordinal{}
			r.down[1], r.down[2] = true, true
		})
		r.brokers[0].register("c", "g", latest, "t")
		r.produceAll(topic, "v")

		r.set(func() {
			r.replicas = []topology.Ordinal{0, 1, 2}
			clear(r.down)
		})
		for i := range 3 {
			r.lead(i, topology.Ordinal(i))
		}
		var lag topology.Offset
		for _, b := range r.brokers {
			list, err := listProgress(t, b.s, "")
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range list {
				lag += p.End - p.Offset
			}
		}
		if lag != 12 {
			t.Errorf("the lag is %d, want 12", lag)
		}
	})
}

// A broker is not alone merely because it knows of no other replica, or reaches none.
func TestIsSoleReplica(t *testing.T) {
	r := newTestCluster(t)
	for _, c := range []struct {
		replicas     []topology.Ordinal
		cutOff, want bool
	}{
		{replicas: []topology.Ordinal{0}, cutOff: true, want: true},
		{replicas: []topology.Ordinal{0}},
		{replicas: nil, cutOff: true},
		{replicas: []topology.Ordinal{1}, cutOff: true},
		{replicas: []topology.Ordinal{0, 1, 2}, cutOff: true},
	} {
		r.set(func() { r.replicas, r.down[0] = c.replicas, c.cutOff })
		if got := r.brokers[0].s.cluster.IsSoleReplica(); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestSoleReplicaReportsAFailedCommitOnLeave(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	w.register("c", "g", earliest, "t")
	w.want(w.poll("c"), "t@0=1")
	w.logs.FailAppend = func(topology.LogID) error { return fmt.Errorf("append: %w", topology.ErrDiskFull) }
	if r := w.do(t.Context(), "POST", "/v1/consumer/goodbye?consumerId=c", "", ""); r.status != 507 {
		t.Errorf("goodbye: %d %s, want 507", r.status, r.body)
	}
}

// No other broker lists the offsets of a partition that the sole replica does not lead.
func TestSoleReplicaListsAllOffsetsOrFails(t *testing.T) {
	w := newTestBroker(t)
	w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	if list, err := w.s.store.List(t.Context(), ""); err != nil || len(list) != 1 {
		t.Fatalf("as the leader: %v, %v; want one offset", list, err)
	}
	w.lead.set(1, topology.ErrUnavailable)
	if list, err := w.s.store.List(t.Context(), ""); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("between generations: %v, %v; want ErrUnavailable", list, err)
	}
}

func TestSoleReplicaFailsAPollWithoutItsOffsets(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	open := true
	w.cfg.Generations = openingGeneration{open: &open}
	w.open()
	w.register("c", "g", earliest, "t")
	open = false
	w.lead.set(2, nil)
	if r := w.poll("c"); r.status != 503 {
		t.Errorf("poll: %d %v, want 503", r.status, r.header)
	}
}
