package read

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// countedLogs counts the lookups of log bounds.
type countedLogs struct {
	clusterview.Logs
	n *atomic.Int64
}

func (l countedLogs) Info(log topology.LogID) data.LogInfo {
	l.n.Add(1)
	return l.Logs.Info(log)
}

// idleSession returns a fetch whose session has read partitions of topic "t" to their end at offset 0.
func idleSession(t *testing.T, logs *LeaderLogs, partitions int) *core.BatchFetch {
	r := &core.BatchFetch{MinBytes: 1, MaxBytes: 1 << 20, Session: new(core.FetchSession)}
	t.Cleanup(r.Session.Close)
	for p := range topology.Partition(partitions) {
		ref := core.PartitionRef{Topic: "t", Partition: p, LeaderEpoch: core.NoEpoch}
		r.Partitions = append(r.Partitions, core.PartitionFetch{PartitionRef: ref, MaxBytes: 1 << 20})
	}
	fetchAgain(t, logs, r)
	r.Session.Active, r.Wait = nil, 10*time.Second
	return r
}

// fetchAgain returns the indexes of the partitions that have records, and the time that the fetch took.
func fetchAgain(t *testing.T, logs *LeaderLogs, r *core.BatchFetch) (served []int, took time.Duration) {
	t.Helper()
	began := time.Now()
	release, err := logs.FetchBatches(t.Context(), core.Caller{}, *r)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	for i := range r.Partitions {
		if p := &r.Partitions[i]; p.Size() > 0 {
			served, p.Batches, p.Offset = append(served, i), nil, p.HighWatermark
		}
	}
	return served, time.Since(began)
}

func TestFetchSessionInspectsOnlyWhatChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var inspected atomic.Int64
		w := newTestBroker(t, func(c *testConfig) { c.Logs = countedLogs{c.Logs, &inspected} })
		topic, logs := w.topics.Create("t", 300), w.s.LeaderLogs(nil, nil, nil)
		r := idleSession(t, logs, 300)
		want := func(what string, wait time.Duration, partitions ...int) {
			t.Helper()
			inspected.Store(0)
			served, took := fetchAgain(t, logs, r)
			if !slices.Equal(served, partitions) || took != wait || inspected.Load() > 10 {
				t.Errorf("%s: got partitions %v after %v and %d inspections", what, served, took, inspected.Load())
			}
			r.Session.Active = nil
		}
		w.produce(topic, 7, "1")
		want("between fetches", 0, 7)
		time.AfterFunc(time.Millisecond, func() { w.produce(topic, 299, "1") })
		want("during a fetch", time.Millisecond, 299)

		r.Partitions[3], r.Partitions, r.Session.Active = r.Partitions[299], r.Partitions[:299], []int{3}
		time.AfterFunc(time.Millisecond, func() { w.produce(topic, 3, "1") })
		time.AfterFunc(2*time.Millisecond, func() { w.produce(topic, 299, "2") })
		want("after a partition has replaced another", 2*time.Millisecond, 3)

		r.MinBytes, r.Wait = 1<<20, 5*time.Millisecond
		time.AfterFunc(time.Millisecond, func() { w.produce(topic, 1, "1") })
		time.AfterFunc(2*time.Millisecond, func() { w.produce(topic, 2, "1") })
		want("below MinBytes", r.Wait, 1, 2)
	})
}

func TestFetchSessionNoticesFailuresOfIdlePartitions(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(r *testCluster)
		want   error
		after  time.Duration
	}{
		"new leader":         {func(r *testCluster) { r.lead(0, 1) }, topology.ErrNotLeader, 0},
		"unannounced leader": {func(r *testCluster) { r.set(func() { r.leaders[0] = 1 }) }, topology.ErrNotLeader, sweepPeriod},
		"expired lease":      {func(r *testCluster) { r.set(func() { r.brokers[0].unleased = true }) }, topology.ErrUnavailable, 10 * time.Second},
		"deleted topic": {func(r *testCluster) {
			topic, _ := r.topics.Lookup("t")
			r.topics.Delete(topic.ID)
			r.brokers[0].s.Reader.ForgetTopic(topic.ID)
		}, topology.ErrUnknownTopic, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newTestCluster(t)
			cluster.topics.Create("t", 1)
			logs := cluster.brokers[0].s.LeaderLogs(nil, nil, nil)
			r := idleSession(t, logs, 1)
			tc.change(cluster)
			if _, took := fetchAgain(t, logs, r); !errors.Is(r.Partitions[0].Err, tc.want) || took != tc.after {
				t.Errorf("%s: got %v after %v", name, r.Partitions[0].Err, took)
			}
		})
	}
}

// changingLease is valid in generation 1 for one check, and then returns its fields.
type changingLease struct {
	version topology.Version
	err     error
	checked bool
}

func (l *changingLease) Serve(token.Token) (topology.Version, error) {
	if !l.checked {
		l.checked = true
		return 1, nil
	}
	return l.version, l.err
}

func TestInspectDistinguishesLeaseLapseFromLeaderChange(t *testing.T) {
	for want, lease := range map[error]*changingLease{
		nil:                          {version: 1},
		clusterview.ErrLeaseRenewing: {version: 1, err: clusterview.ErrLeaseRenewing},
		topology.ErrNotLeader:        {version: 2},
	} {
		ll := LeaderLogs{cluster: &clusterview.View{Config: clusterview.Config{Logs: consumingtest.NewLogs(), Lease: lease}}}
		_, err := ll.inspect(&topology.Topic{Partitions: 1}, core.PartitionRef{LeaderEpoch: core.NoEpoch})
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
