package kafka

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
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
	return ss.open(principal, 12, newFetchList(sessionRequest(0, 0, partitions)))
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

// As in Kafka, epoch 1 follows the highest.
func TestFetchSessionEpochWraps(t *testing.T) {
	ss := newFetchSessions(fair.NewPool("test", 1<<20))
	id := openSession(ss, "", 1)
	defer ss.close("", id)
	ss.find("", id).epoch = math.MaxInt32 - 1
	for _, epoch := range []int32{math.MaxInt32 - 1, math.MaxInt32, 1, 2} {
		s, err := ss.resume("", sessionRequest(id, epoch, 0))
		if err != nil {
			t.Fatalf("epoch %d: %v", epoch, err)
		}
		ss.finish(s)
	}
}
