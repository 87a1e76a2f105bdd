//go:build cluster

package kafkaproto

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// With six brokers, a partition has a leader, followers and brokers without a copy.
func TestEveryBrokerStartsAtARecordTime(t *testing.T) {
	t.Parallel()
	c := harness.StartKafka(t, harness.ClusterOptions{Size: 6})
	c.Broker(0).CreateTopic(t, "t", 1, "")
	cl := must(kgo.NewClient(kgo.SeedBrokers(c.Bootstrap...), kgo.DefaultProduceTopic("t")))(t)
	defer cl.Close()
	for day := 20; day < 25; day++ {
		record := &kgo.Record{Value: fmt.Appendf(nil, `"rec:day-%d;"`, day), Timestamp: time.Date(2025, 12, day, 0, 0, 0, 0, time.UTC)}
		must(0, cl.ProduceSync(t.Context(), record).FirstErr())(t)
	}
	const read, start = "/v1/topic/t/partitions/0/records?", "time=2025-12-23&clock=record"
	want := []string{"day-23", "day-24"}
	for i, b := range c.Live() {
		if got := labelsIn([]byte(b.Must(t, http.StatusOK, "GET", harness.AdminPort, read+start, "").Body)); !slices.Equal(got, want) {
			t.Errorf("broker %d read %q, want %q", i, got, want)
		}
		if got := stream(t, b, "t/stream?"+start, len(want), func() {}); !slices.Equal(got, want) {
			t.Errorf("broker %d streamed %q, want %q", i, got, want)
		}
		seek := b.Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/groups/g/seek", `{"topic":"t","to":"time","time":"2025-12-23","clock":"record"}`)
		if !strings.Contains(seek.Body, `"to":3`) {
			t.Errorf("broker %d moved the group to %s, want offset 3", i, seek.Body)
		}
	}
	for _, query := range []string{"clock=record", "time=1h&clock=wall"} {
		c.Broker(0).Must(t, http.StatusBadRequest, "GET", harness.AdminPort, read+query, "")
	}
	c.Broker(0).Must(t, http.StatusBadRequest, "POST", harness.AdminPort, "/v1/groups/g/seek", `{"topic":"t","to":"latest","clock":"record"}`)
}
