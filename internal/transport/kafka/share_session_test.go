package kafka

import (
	"context"
	"math"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// partitionZeroLeader leads only partition 0, which is empty. It counts the closed partitions.
type partitionZeroLeader struct {
	Cluster
	closed int
	// closedWithAcks counts those that were closed together with their acknowledgements.
	closedWithAcks int
}

func (*partitionZeroLeader) TopicName(uuid.UUID) string { return "t" }

func (*partitionZeroLeader) Lease(_ context.Context, _ core.Caller, r *core.LeaseRequest) (func(), error) {
	for i, p := range r.Partitions {
		if p.Partition != 0 {
			r.Partitions[i].Err = topology.ErrNotLeader
		}
	}
	return func() {}, nil
}

func (l *partitionZeroLeader) SettleOffsets(_ context.Context, _ core.Caller, _ string, _ core.LeaseHolder, partitions []core.PartitionSettlement) {
	for _, p := range partitions {
		if p.Close {
			l.closed++
		}
		if p.Close && len(p.Runs) > 0 {
			l.closedWithAcks++
		}
	}
}

func newShareAPI() (shareAPI, *partitionZeroLeader) {
	l := &partitionZeroLeader{}
	cfg := &NewServer(Config{Cluster: l, Core: core.Broker{QueueLeases: l}, Pools: Pools{FetchSessions: fair.NewPool("test", 16*entryBytes)}}).cfg
	return shareAPI{cfg, cfg.shares}, l
}

// fetchShare returns the top-level error of a ShareFetch.
func fetchShare(a shareAPI, conn *session, epoch int32, partitions ...int32) error {
	req := &kmsg.ShareFetchRequest{GroupID: new("g"), MemberID: new("m"), ShareSessionEpoch: epoch, MaxRecords: 1, Topics: make([]kmsg.ShareFetchRequestTopic, 1)}
	for _, p := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	if failed, ok := a.fetch(context.Background(), &call{session: conn}, req).(*kmsg.ShareFetchResponse); ok {
		return kerr.ErrorForCode(failed.ErrorCode)
	}
	return nil
}

func TestN5MisroutedShareFetchEndsItsSession(t *testing.T) {
	for _, tc := range []struct {
		relayed    bool
		partitions []int32
		want       error
	}{{false, []int32{1}, nil}, {true, []int32{0, 1}, nil}, {true, []int32{1}, kerr.ShareSessionNotFound}} {
		a, _ := newShareAPI()
		conn := &session{relayed: tc.relayed}
		if first, second := fetchShare(a, conn, 0, tc.partitions...), fetchShare(a, conn, 1); first != nil || second != tc.want {
			t.Errorf("%+v: got %v and then %v", tc, first, second)
		}
	}
}

func TestShareSessionEndsWithItsLatestConnection(t *testing.T) {
	a, l := newShareAPI()
	abandoned, current := new(session), new(session)
	_, _ = fetchShare(a, abandoned, 0, 1), fetchShare(a, current, 0, 0)
	a.sessions.disconnect(t.Context(), abandoned)
	if err := fetchShare(a, current, 1); err != nil || l.closed != 0 {
		t.Fatalf("the abandoned connection closed %d partitions; the next fetch got %v", l.closed, err)
	}
	if err := fetchShare(a, &session{caller: core.Caller{Principal: "User:other"}}, 2); err != kerr.ShareSessionNotFound {
		t.Errorf("another principal got %v", err)
	}
	a.sessions.disconnect(t.Context(), current)
	if used := a.cfg.Pools.FetchSessions.Used(); l.closed != 2 || used != 0 || len(a.sessions.byKey) != 0 {
		t.Errorf("closed %d partitions, and kept %d bytes in %d sessions", l.closed, used, len(a.sessions.byKey))
	}
}

// The queue delays what a closing member releases, so that the next one to close does not get it.
func TestOnlyTheLastAcknowledgementOfASessionCloses(t *testing.T) {
	const release = 2
	for epoch, want := range map[int32]int{1: 0, epochNoSession: 1} {
		a, l := newShareAPI()
		conn := new(session)
		if err := fetchShare(a, conn, 0, 0); err != nil {
			t.Fatal(err)
		}
		partition := kmsg.ShareAcknowledgeRequestTopicPartition{
			AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{AcknowledgeTypes: []int8{release}}},
		}
		a.acknowledge(t.Context(), &call{session: conn}, &kmsg.ShareAcknowledgeRequest{
			GroupID: new("g"), MemberID: new("m"), ShareSessionEpoch: epoch,
			Topics: []kmsg.ShareAcknowledgeRequestTopic{{Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{partition}}},
		})
		if l.closedWithAcks != want {
			t.Errorf("epoch %d closed %d partitions with their releases, want %d", epoch, l.closedWithAcks, want)
		}
	}
}

func TestShareSessionNeedsMemory(t *testing.T) {
	a, _ := newShareAPI()
	conn := new(session)
	opened, grown := fetchShare(a, conn, 0, 0), fetchShare(a, conn, 1, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15)
	if used := a.cfg.Pools.FetchSessions.Used(); opened != nil || grown != kerr.ShareSessionLimitReached || used != 0 || len(conn.shares) != 0 {
		t.Errorf("got %v and %v, and kept %d bytes", opened, grown, used)
	}
}

// As in Kafka, epoch 1 follows the highest.
func TestShareSessionEpochWraps(t *testing.T) {
	a, _ := newShareAPI()
	conn := &session{}
	if err := fetchShare(a, conn, epochNewSession, 0); err != nil {
		t.Fatal(err)
	}
	for _, s := range a.cfg.shares.byKey {
		s.epoch = math.MaxInt32 - 1
	}
	for _, epoch := range []int32{math.MaxInt32 - 1, math.MaxInt32, 1, 2} {
		if err := fetchShare(a, conn, epoch); err != nil {
			t.Fatalf("epoch %d: %v", epoch, err)
		}
	}
}
