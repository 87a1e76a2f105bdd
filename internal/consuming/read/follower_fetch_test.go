package read

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// fakeReplicas has an in-sync follower, broker 1, in zone "b".
type fakeReplicas struct {
	followed Followed
	err      error
}

func (f fakeReplicas) View() ReplicaView { return f }

func (f fakeReplicas) Follow(*topology.Topic, topology.Partition) (Followed, error) {
	return f.followed, f.err
}

func (fakeReplicas) InZone(_ token.Token, zone string) (topology.Ordinal, bool) {
	return 1, zone == "b"
}

// fetchOne reads partition 0 of topic "t" and returns the offset after the last record, or 0.
func fetchOne(t *testing.T, logs *LeaderLogs, r core.BatchFetch, offset topology.Offset) (p core.PartitionFetch, next topology.Offset) {
	t.Helper()
	r.MinBytes, r.MaxBytes = 1, 1<<20
	r.Partitions = []core.PartitionFetch{{PartitionRef: core.PartitionRef{Topic: "t", LeaderEpoch: core.NoEpoch}, Offset: offset, MaxBytes: 1 << 20}}
	release, err := logs.FetchBatches(t.Context(), core.Caller{}, r)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	for _, run := range r.Partitions[0].Batches {
		for len(run) > 0 {
			h, err := recordbatch.ParseHeader(run)
			if err != nil {
				t.Fatal(err)
			}
			next, run = h.Next(), run[h.Size():]
		}
	}
	return r.Partitions[0], next
}

// followerWithTail returns a cluster whose broker 1 stores three records and knows two to be committed.
func followerWithTail(t *testing.T) *testCluster {
	r := newTestCluster(t, func(c *testConfig) {
		if c.Self == 1 {
			c.Logs = fixedWatermark{c.Logs, 2}
		}
	})
	topic := r.topics.Create("t", 1)
	for range 3 {
		r.brokers[0].produce(topic, 0, `"v"`)
	}
	return r
}

func TestP14FollowerServesOnlyWhatItKnowsToBeCommitted(t *testing.T) {
	follower := followerWithTail(t).brokers[1]
	for name, tc := range map[string]struct {
		replicas     fakeReplicas
		offset, next topology.Offset
		err          error
	}{
		"committed":            {offset: 0, next: 2},
		"uncommitted":          {offset: 2},
		"at the local end":     {offset: 3},
		"past the local end":   {offset: 4, err: topology.ErrUnavailable},
		"awaiting repair":      {replicas: fakeReplicas{followed: Followed{Begin: 9}}, offset: 2, err: topology.ErrUnavailable},
		"deleted without it":   {replicas: fakeReplicas{followed: Followed{Start: 1}}, err: errBelowCopy},
		"without a read lease": {replicas: fakeReplicas{err: topology.ErrUnavailable}, err: topology.ErrUnavailable},
		"not a replica":        {replicas: fakeReplicas{err: topology.ErrNotLeader}, err: topology.ErrNotLeader},
	} {
		p, next := fetchOne(t, follower.s.LeaderLogs(nil, nil, tc.replicas), core.BatchFetch{Followers: true, Zone: "b"}, tc.offset)
		if !errors.Is(p.Err, tc.err) || next != tc.next || p.Err == nil && p.HighWatermark != 2 {
			t.Errorf("%s: records up to %d, high watermark %d, error %v", name, next, p.HighWatermark, p.Err)
		}
		if toLeader := p.ReadFrom != nil && *p.ReadFrom == 0; toLeader != (tc.err != nil) {
			t.Errorf("%s: sent to the leader: %v", name, toLeader)
		}
	}
	if p, _ := fetchOne(t, follower.s.LeaderLogs(nil, nil, fakeReplicas{}), core.BatchFetch{}, 0); !errors.Is(p.Err, topology.ErrNotLeader) {
		t.Errorf("a fetch that needs the leader: %v", p.Err)
	}
}

// tieredCopy is the Archive of a follower whose copy of a tiered log begins at local.
type tieredCopy struct {
	fetch.NoArchive
	local topology.Offset
}

func (tieredCopy) IsTiered(topology.LogID) bool { return true }

func (c tieredCopy) LocalStart(topology.LogID) (topology.Offset, bool) { return c.local, c.local > 0 }

func TestA3FollowerSendsEvictedOffsetsToTheLeader(t *testing.T) {
	for name, tc := range map[string]struct{ local, decided topology.Offset }{"evicted here": {2, 0}, "new replica": {0, 2}} {
		r := newTestCluster(t, func(c *testConfig) { c.Archive = tieredCopy{local: tc.local} })
		topic := r.topics.Create("t", 1)
		for range 3 {
			r.brokers[0].produce(topic, 0, `"v"`)
		}
		logs := r.brokers[1].s.LeaderLogs(nil, nil, fakeReplicas{followed: Followed{Start: tc.decided}})
		request := core.BatchFetch{Followers: true, Zone: "b"}
		if p, _ := fetchOne(t, logs, request, 1); !errors.Is(p.Err, errBelowCopy) || p.ReadFrom == nil {
			t.Errorf("%s: an evicted offset: %v, sent to %v", name, p.Err, p.ReadFrom)
		}
		if p, next := fetchOne(t, logs, request, 2); p.Err != nil || next != 3 || p.LogStart != 0 {
			t.Errorf("%s: a local offset: %v, records up to %d, log start %d", name, p.Err, next, p.LogStart)
		}
	}
}

// fixedStart is a copy of the logs that begins at an offset.
type fixedStart struct {
	clusterview.Logs
	at topology.Offset
}

func (l fixedStart) Info(id topology.LogID) data.LogInfo {
	info := l.Logs.Info(id)
	info.Start = min(l.at, info.End)
	return info
}

func (l fixedStart) Read(id topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	if info := l.Info(id); from < info.Start {
		return data.ReadResult{Next: from}, buf, &topology.OutOfRange{Start: info.Start, End: info.End}
	}
	return l.Logs.Read(id, from, maxBytes, buf)
}

// The follower has learned of an eviction, but neither of the logical start nor that the topic was tiered.
func TestA3FollowerWithoutALogicalStartAsksTheLeader(t *testing.T) {
	r := newTestCluster(t, func(c *testConfig) {
		if c.Self == 1 {
			c.Logs = fixedStart{c.Logs, 1}
		}
	})
	follower, topic := r.brokers[1], r.topics.Create("t", 1)
	r.brokers[0].produce(topic, 0, `"evicted"`)
	r.brokers[0].produce(topic, 0, `"local"`)
	p, _ := fetchOne(t, follower.s.LeaderLogs(nil, nil, fakeReplicas{}), core.BatchFetch{Followers: true, Zone: "b"}, 0)
	if !errors.Is(p.Err, topology.ErrUnavailable) || p.ReadFrom == nil {
		t.Errorf("Kafka fetch: %v, sent to %v", p.Err, p.ReadFrom)
	}
	for _, query := range []string{"offset=0", ""} {
		if rep := follower.do(t.Context(), "GET", readPath+query, "", ""); !strings.Contains(string(rep.body), "evicted") {
			t.Errorf("HTTP read with %q: %d %s", query, rep.status, rep.body)
		}
	}
}

// lateStart is like fixedStart, but the eviction arrives only after the offset has been checked.
type lateStart struct{ fixedStart }

func (l lateStart) Info(id topology.LogID) data.LogInfo { return l.Logs.Info(id) }

func TestA3OnlyTheLeaderReportsAnOffsetAsDeleted(t *testing.T) {
	for name, lagging := range map[string]func(clusterview.Logs) clusterview.Logs{
		"evicted before the read": func(l clusterview.Logs) clusterview.Logs { return fixedStart{l, 1} },
		"evicted during the read": func(l clusterview.Logs) clusterview.Logs { return lateStart{fixedStart{l, 1}} },
	} {
		r := newTestCluster(t, func(c *testConfig) {
			if c.Self == 1 {
				c.Logs = lagging(c.Logs)
			}
		})
		follower, topic := r.brokers[1], r.topics.Create("t", 1)
		r.brokers[0].produce(topic, 0, `"evicted"`)
		r.brokers[0].produce(topic, 0, `"local"`)
		r.set(func() { r.down[0], r.brokers[2].peerStart = true, 1 })
		want := func(m *testBroker, query string, status int) {
			t.Helper()
			if rep := m.do(t.Context(), "GET", readPath+query, "", ""); rep.status != status {
				t.Errorf("%s: broker %d, %s: %d %s, want %d", name, m.self, query, rep.status, rep.body, status)
			}
		}
		want(follower, "offset=0", 503)
		want(follower, "offset=1", 200)
		want(r.brokers[2], "offset=0", 503) // it has the follower's start from the quorum

		events := core.EventsRequest{Topic: topic, Partitions: []core.PartitionPosition{{}}, Encoding: codec.FetchJSON}
		err := follower.s.FetchEvents(t.Context(), core.Caller{}, events, func(*core.Payload) (int, error) { return 0, nil })
		if !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("%s: a stream got %v, want ErrUnavailable instead of a skip", name, err)
		}

		r.lead(0, 2)
		r.set(func() { r.brokers[2].unleased = true })
		want(r.brokers[2], "offset=0", 503)
		r.set(func() { r.brokers[2].unleased = false })
		want(r.brokers[2], "offset=0", 200)
	}
}

func TestRedirectsDoNotAwaitTheLongPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := followerWithTail(t)
		for _, tc := range []struct {
			broker         int
			zone           string
			offset         topology.Offset
			readFrom, wait any
		}{
			{0, "b", 0, topology.Ordinal(1), time.Duration(0)},
			{0, "b", 3, topology.Ordinal(1), time.Duration(0)},
			{0, "b", 4, nil, time.Duration(0)}, // only the leader can report this offset as out of range
			{0, "c", 3, nil, 5 * time.Second},
			{1, "b", 4, topology.Ordinal(0), redirectWait},
			{1, "", 4, nil, 5 * time.Second},
		} {
			began := time.Now()
			logs := r.brokers[tc.broker].s.LeaderLogs(nil, nil, fakeReplicas{})
			p, next := fetchOne(t, logs, core.BatchFetch{Followers: true, Zone: tc.zone, Wait: 5 * time.Second}, tc.offset)
			var readFrom any
			if p.ReadFrom != nil {
				readFrom = *p.ReadFrom
			}
			if readFrom != tc.readFrom || next != 0 || time.Since(began) != tc.wait {
				t.Errorf("%+v: sent to %v after %v, with records up to %d", tc, readFrom, time.Since(began), next)
			}
		}
	})
}

func TestBatchFetchSeesAcknowledgedRecords(t *testing.T) {
	for offset := range topology.Offset(2) {
		synctest.Test(t, func(t *testing.T) {
			w := newTestBroker(t, func(c *testConfig) { c.Logs = fixedWatermark{c.Logs, 2} })
			topic, logs := w.topics.Create("t", 1), w.s.LeaderLogs(nil, nil, nil)
			w.produce(topic, 0, `"stored"`)
			if p, _ := fetchOne(t, logs, core.BatchFetch{}, 1); !errors.Is(p.Err, topology.ErrUnavailable) {
				t.Errorf("while the write hangs: %v", p.Err)
			}
			time.AfterFunc(fetch.LocalWriteWait/2, func() { w.produce(topic, 0, `"acknowledged"`) })
			if p, next := fetchOne(t, logs, core.BatchFetch{}, offset); next != 2 || p.HighWatermark != 2 {
				t.Errorf("from %d: records up to %d, high watermark %d, error %v", offset, next, p.HighWatermark, p.Err)
			}
		})
	}
}

type failingStarts struct{}

func (failingStarts) AdvanceStart(context.Context, *topology.Topic, topology.Partition, topology.Offset) error {
	return topology.ErrOutcomeUnknown
}

func TestLeaderServesWhatAFollowerMayHaveDeleted(t *testing.T) {
	logs := followerWithTail(t).brokers[0].s.LeaderLogs(nil, failingStarts{}, fakeReplicas{})
	ref := core.PartitionRef{Topic: "t", LeaderEpoch: core.NoEpoch}
	if _, err := logs.DeleteRecords(t.Context(), core.Caller{}, ref, 2); !errors.Is(err, topology.ErrOutcomeUnknown) {
		t.Fatal(err)
	}
	inZone := core.BatchFetch{Followers: true, Zone: "b"}
	if p, next := fetchOne(t, logs, inZone, 1); p.ReadFrom != nil || next != 3 {
		t.Errorf("below the requested start: steered %v, records up to %d", p.ReadFrom != nil, next)
	}
	if p, _ := fetchOne(t, logs, inZone, 2); p.ReadFrom == nil {
		t.Error("at the requested start: not sent to the follower")
	}
}
