//go:build integration || kafka

package links

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A client that missed the response to a forwarded batch sends it again after the promotion (M5).
func TestRetrySpansThePromotion(t *testing.T) {
	t.Parallel()
	source := nodetest.Start(t)
	source.Create("t", 1)
	retryAcrossPromotion(t, startTarget(t, source.KafkaAddr, ""), 0)
}

// A source with authentication stores another producer ID than it receives. So does a promoted mirror
// of it, which is the source of the second move here.
func TestRetrySpansThePromotionWithAuthentication(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	auth, login := authentication(t)
	source := nodetest.Start(t, auth...)
	source.Create("t", 1)
	second := startTarget(t, source.KafkaAddr, login, auth...)
	retryAcrossPromotion(t, second, 0)
	retryAcrossPromotion(t, startTarget(t, second.KafkaAddr, login), 2)
}

func retryAcrossPromotion(t *testing.T, b target, end int64) {
	b.awaitPartition("the mirror", func(p report.Partition) bool { return p.SourceEnd != nil })
	c := connect(t, b.KafkaAddr)
	timestamps := []int64{1e12, time.Now().UnixMilli()}
	send := func() {
		t.Helper()
		for i, timestamp := range timestamps {
			var batch recordbatch.Builder
			batch.Reset(timestamp)
			batch.SetProducer(7+end+int64(i), 0, 0)
			batch.Append(&recordbatch.Record{Timestamp: timestamp, Value: []byte("v")})
			req := kmsg.NewPtrProduceRequest()
			req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Seal(nil)}}}}
			var result kmsg.ProduceResponseTopicPartition
			nodetest.Await(t, "a final response", func() bool {
				resp, err := req.RequestWith(t.Context(), c)
				must(t, err)
				result = resp.Topics[0].Partitions[0]
				return !kerr.IsRetriable(kerr.ErrorForCode(result.ErrorCode))
			})
			if result.ErrorCode != 0 || result.BaseOffset != end+int64(i) {
				t.Errorf("the batch with timestamp %d: error %d, offset %d", timestamp, result.ErrorCode, result.BaseOffset)
			}
		}
	}
	send()
	b.expect("t is promoted", "promote", "old", "--quiet-period=0s")
	send()
}
