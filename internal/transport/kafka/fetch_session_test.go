package kafka

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/fair"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// sessionRequest lists the partitions [0, n) of one topic.
func sessionRequest(id, epoch, n int32) *kmsg.FetchRequest {
	req := &kmsg.FetchRequest{Version: 12, SessionID: id, SessionEpoch: epoch, Topics: []kmsg.FetchRequestTopic{{Topic: "t"}}}
	for p := range n {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.FetchRequestTopicPartition{Partition: p})
	}
	return req
}

func openSession(ss *fetchSessions, principal string, partitions int32) int32 {
	return ss.open(principal, 12, applyFetch(nil, sessionRequest(0, 0, partitions)), make([]core.PartitionFetch, partitions))
}

func TestFetchSessionReportsOnlyChanges(t *testing.T) {
	ss := newFetchSessions(fair.NewPool("test", 1<<20))
	id, epoch := openSession(ss, "a", 3), int32(0)
	defer ss.close("a", id)
	for _, step := range []struct {
		name           string
		first          core.PartitionFetch // the result for partition 0
		changed, order []int32
	}{
		{"nothing", core.PartitionFetch{}, nil, []int32{0, 1, 2}},
		{"an error", core.PartitionFetch{Err: topology.ErrUnavailable}, []int32{0}, []int32{0, 1, 2}},
		{"the end of the error", core.PartitionFetch{}, []int32{0}, []int32{0, 1, 2}},
		{"a closer replica", core.PartitionFetch{ReadFrom: new(topology.Ordinal)}, []int32{0}, []int32{0, 1, 2}},
		{"records", core.PartitionFetch{Batches: [][]byte{{1}}}, []int32{0}, []int32{1, 2, 0}},
		{"a new end", core.PartitionFetch{HighWatermark: 5}, []int32{0}, []int32{1, 2, 0}},
		{"a new start", core.PartitionFetch{HighWatermark: 5, LogStart: 1}, []int32{0}, []int32{1, 2, 0}},
		{"the same bounds", core.PartitionFetch{HighWatermark: 5, LogStart: 1}, nil, []int32{1, 2, 0}},
	} {
		epoch++
		s, err := ss.resume("a", sessionRequest(id, epoch, 0))
		if err != nil {
			t.Fatal(err)
		}
		results := make([]core.PartitionFetch, len(s.entries))
		for i, e := range s.entries {
			if results[i].Partition = topology.Partition(e.partition); e.partition == 0 {
				results[i] = step.first
			}
		}
		var changed, order []int32
		for _, p := range s.record(results) {
			changed = append(changed, int32(p.Partition))
		}
		for _, e := range s.entries {
			order = append(order, e.partition)
		}
		ss.finish(s)
		if !slices.Equal(changed, step.changed) || !slices.Equal(order, step.order) {
			t.Errorf("%s: reported %v, and the order is %v", step.name, changed, order)
		}
	}
}

func TestFetchSessionsAreBoundedAndFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := fair.NewPool("test", 1<<20)
		ss := newFetchSessions(pool)
		if openSession(ss, "greedy", 3000) != 0 {
			t.Error("a session exceeds the pool")
		}
		for openSession(ss, "greedy", 10) != 0 {
			if pool.Used() > pool.Limit() {
				t.Fatalf("one principal holds %d bytes", pool.Used())
			}
		}
		id := openSession(ss, "modest", 10)
		if id == 0 {
			t.Fatal("one principal has taken all sessions")
		}
		ss.close("greedy", id)
		if _, err := ss.resume("greedy", sessionRequest(id, 1, 0)); err != kerr.FetchSessionIDNotFound {
			t.Errorf("another principal's session: %v", err)
		}

		time.Sleep(fetchSessionIdle - time.Second)
		s, err := ss.resume("modest", sessionRequest(id, 1, 0))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ss.resume("modest", sessionRequest(id, 2, 0)); err != kerr.InvalidFetchSessionEpoch {
			t.Errorf("a concurrent request: %v", err)
		}
		synctest.Wait()
		if ss.close("modest", id); pool.Held("greedy") != 0 || pool.Held("modest") == 0 {
			t.Errorf("idle sessions hold %d bytes, and a closed one in use %d", pool.Held("greedy"), pool.Held("modest"))
		}
		ss.finish(s)

		if _, err := ss.resume("modest", sessionRequest(openSession(ss, "modest", 1), 1, 3000)); err != kerr.FetchSessionIDNotFound {
			t.Errorf("growth beyond the pool: %v", err)
		}
		if pool.Used() != 0 || len(ss.byID) != 0 {
			t.Errorf("%d bytes and %d sessions remain", pool.Used(), len(ss.byID))
		}
	})
}
