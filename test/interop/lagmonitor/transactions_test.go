//go:build kafka

package lagmonitor

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skeinmq/skein/internal/lag"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newClient(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(broker))...)
	check(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func createTopic(t *testing.T, cl *kgo.Client, topic string, config map[string]*string) {
	t.Helper()
	_, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, config, topic)
	check(t, err)
}

func commit(t *testing.T, cl *kgo.Client, group, topic string, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	eventually(t, "the group coordinator", func() bool { return kadm.NewClient(cl).CommitAllOffsets(t.Context(), group, offsets) == nil })
}

// committed returns the offset that the monitor has for the group's first partition, or -1.
func committed(s *lag.State, group string) int64 {
	if g, _ := s.Group(group); len(g.Partitions) > 0 {
		if last, ok := g.Partitions[0].Committed(); ok {
			return last.Offset
		}
	}
	return -1
}

func expectLag(t *testing.T, s *lag.State, group string, end, want int64) {
	t.Helper()
	eventually(t, "the lag of "+group, func() bool {
		g, _ := s.Group(group)
		return len(g.Partitions) == 1 && g.Partitions[0].LogEnd == end && g.Lag == want
	})
}

func TestOpenTransactionHidesNoCommits(t *testing.T) {
	// "Aa" and "BB" have the same Java hash code, so they share a partition of the offsets topic.
	const topic, transactional, plain = "open", "Aa", "BB"
	cl := newClient(t, kgo.TransactionalID(topic), kgo.TransactionTimeout(5*time.Minute))
	createTopic(t, cl, topic, nil)
	commit(t, cl, transactional, topic, 0)
	topics, err := kadm.NewClient(cl).ListTopics(t.Context(), topic)
	check(t, err)
	state, _ := monitor(t, "topic")
	for i, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		offset := int64(i + 1)
		check(t, cl.BeginTransaction())
		check(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
		req, p := kmsg.NewPtrTxnOffsetCommitRequest(), kmsg.NewTxnOffsetCommitRequestTopicPartition()
		req.TransactionalID, req.Group, p.Offset = topic, transactional, offset
		req.ProducerID, req.ProducerEpoch, err = cl.ProducerID(t.Context())
		check(t, err)
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p}}}
		add := kmsg.AddOffsetsToTxnRequest{TransactionalID: topic, Group: transactional, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
		eventually(t, "sendOffsetsToTransaction", func() bool {
			_, err := add.RequestWith(t.Context(), cl)
			check(t, err)
			resp, err := req.RequestWith(t.Context(), cl)
			check(t, err)
			return resp.Topics[0].Partitions[0].ErrorCode == 0
		})
		commit(t, cl, plain, topic, offset)
		eventually(t, "the commit behind the open transaction", func() bool { return committed(state, plain) == offset })
		if got := committed(state, transactional); got != 0 {
			t.Fatalf("offset %d of an open or aborted transaction was applied", got)
		}
		check(t, cl.EndTransaction(t.Context(), end))
	}
	eventually(t, "the transactional commit", func() bool { return committed(state, transactional) == 2 })
}

func TestMarkersAndAbortedRecordsAreNotLag(t *testing.T) {
	const topic = "markers"
	cl := newClient(t, kgo.TransactionalID(topic))
	createTopic(t, cl, topic, nil)
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		check(t, cl.BeginTransaction())
		for range 10 {
			check(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
		}
		check(t, cl.EndTransaction(t.Context(), end))
	}
	commit(t, cl, "markers-done", topic, 10)
	commit(t, cl, "markers-behind", topic, 7)
	for _, mode := range []string{"topic", "admin"} {
		state, _ := monitor(t, mode)
		expectLag(t, state, "markers-done", 22, 0)
		expect(t, state, "markers-done", lag.OK)
		expectLag(t, state, "markers-behind", 22, 3)
	}
}

func TestCompactedRecordsAreNotLag(t *testing.T) {
	const topic = "compacted"
	cl := newClient(t)
	createTopic(t, cl, topic, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("60000")})
	for i := range 101 {
		r := &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte("v")}
		if i < 100 { // the last record then starts a new segment
			r.Timestamp = time.Now().Add(-time.Hour)
		}
		check(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	eventually(t, "compaction", func() bool {
		reader := newClient(t, kgo.ConsumeTopics(topic))
		defer reader.Close()
		records := reader.PollFetches(t.Context()).Records()
		return len(records) > 0 && records[0].Offset == 99
	})
	commit(t, cl, topic, topic, 0)
	state, _ := monitor(t, "topic")
	expectLag(t, state, topic, 101, 2)
}
