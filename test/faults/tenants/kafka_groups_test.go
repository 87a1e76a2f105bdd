//go:build cluster

package tenants

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commitOffsets commits a range of partitions without being a member. It returns the code of the
// first partition that failed, or 0.
func commitOffsets(t testing.TB, cl *kgo.Client, group, topic string, from, to int32, metadata string) (code int16) {
	t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Topics = group, []kmsg.OffsetCommitRequestTopic{{Topic: topic}}
	for p := from; p < to; p++ {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Metadata: &metadata})
	}
	harness.Eventually(t, 3*patience, "a coordinator handles the commit", func() bool {
		resp, err := req.RequestWith(t.Context(), cl)
		if err != nil {
			return false
		}
		for _, p := range resp.Topics[0].Partitions {
			if code = p.ErrorCode; code != 0 {
				break
			}
		}
		return !kerr.IsRetriable(kerr.ErrorForCode(code))
	})
	return code
}

// expectJoin joins a group as a new member.
func expectJoin(t testing.TB, cl *kgo.Client, group string) {
	t.Helper()
	req := &kmsg.JoinGroupRequest{
		Group: group, SessionTimeoutMillis: 30_000, RebalanceTimeoutMillis: 1000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: make([]byte, 100)}},
	}
	resp, err := req.RequestWith(t.Context(), cl)
	if err == nil && resp.ErrorCode == kerr.MemberIDRequired.Code {
		req.MemberID = resp.MemberID
		resp, err = req.RequestWith(t.Context(), cl)
	}
	if err != nil || resp.ErrorCode != 0 {
		t.Fatalf("join %s: %+v, %v", group, resp, err)
	}
}

// kafkaGroupLoad creates groups of tenant a with offsets on 1,000 partitions.
type kafkaGroupLoad struct {
	a, b     *kgo.Client
	metadata string
	groups   int
}

// loadKafkaGroups lets a fill every shard, and checks that both tenants are still served.
func loadKafkaGroups(t testing.TB, c *cluster, metadataBytes int) (l *kafkaGroupLoad, offsets int) {
	c.a.createTopic(t, "a.kafka", 1000)
	c.b.createTopic(t, "b.kafka", 12)
	l = &kafkaGroupLoad{a: c.a.client(t), b: c.b.client(t), metadata: strings.Repeat("m", metadataBytes)}
	offsets = l.fill(t)
	t.Logf("a stored %d Kafka offsets", offsets)
	l.expectService(t, "first")
	return l, offsets
}

// fill creates groups until every shard rejects them.
func (l *kafkaGroupLoad) fill(t testing.TB) (offsets int) {
	for rejected := 0; rejected < 100; l.groups++ {
		rejected++
		for from := int32(0); from < 1000; from += 200 {
			code := commitOffsets(t, l.a, fmt.Sprint("a.", l.groups), "a.kafka", from, from+200, l.metadata)
			if code == kerr.InvalidCommitOffsetSize.Code {
				break
			} else if code != 0 || offsets > 1_000_000 {
				t.Fatalf("got error code %d after %d offsets", code, offsets)
			}
			offsets, rejected = offsets+200, 0
		}
	}
	return offsets
}

func (l *kafkaGroupLoad) expectService(t testing.TB, round string) {
	for i := range 48 {
		if code := commitOffsets(t, l.b, fmt.Sprint("b.", round, i), "b.kafka", 0, 12, ""); code != 0 {
			t.Fatalf("b's commit: %v", kerr.ErrorForCode(code))
		}
	}
	expectJoin(t, l.b, "b."+round)
	if code := commitOffsets(t, l.a, "a.0", "a.kafka", 0, 200, l.metadata); code != 0 {
		t.Fatalf("a's commit to its existing group: %v", kerr.ErrorForCode(code))
	}
	expectJoin(t, l.a, "a.1")
}

func TestKafkaOffsetMetadataThroughRestarts(t *testing.T) {
	c := start(t, 3, nil)
	l, _ := loadKafkaGroups(t, c, 4096)
	for i := range c.Size() {
		c.Kill(i)
		c.Start(t, i)
		c.WaitServing(t, 3*patience)
	}
	if more := l.fill(t); more > 0 {
		t.Errorf("a stored %d more offsets after the restarts", more)
	}
	l.expectService(t, "second")
}

func TestThrowawayKafkaGroups(t *testing.T) {
	c := start(t, 1, nil)
	loadKafkaGroups(t, c, 0)
	broker := c.Broker(0)
	if !strings.Contains(broker.Log(), "Kafka group memory is full") {
		t.Error("the log does not announce the full pool")
	}
	harness.Eventually(t, 3*patience, "the lag monitor covers b and reports that it omits groups of a", func() bool {
		metrics := broker.Must(t, http.StatusOK, "GET", harness.MetricsPort, "/metrics", "").Body
		return strings.Count(metrics, `skein_lag_records{cluster="skein",group="b.first`) == 48 && broker.Metric(t, "skein_lag_unmonitored_groups") > 0
	})
}
