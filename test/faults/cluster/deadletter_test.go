//go:build cluster

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// Dead letters, timeout counts and group activity all survive a kill of the partition leader.
func TestDeadLettersAndGroupExpirySurviveKill(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Env: map[string]string{
		"SKEIN_TOPIC_AUTO_CREATE": "false", "SKEIN_DEFAULT_PARTITIONS": "3",
		"SKEIN_GROUP_RETENTION": "3s", "SKEIN_LAG_REFRESH": "250ms",
	}})
	c.WaitWhole(t, time.Minute)
	b := c.Broker(1)
	admin := func(status int, method, path, body string) string {
		t.Helper()
		return b.Must(t, status, method, harness.AdminPort, path, body).Body
	}
	eventually := func(what string, condition func() bool) {
		t.Helper()
		harness.Eventually(t, time.Minute, what, condition)
	}
	poll := func(consumer, query string) (records []harness.PolledRecord, id string) {
		t.Helper()
		eventually(consumer+" receives records", func() bool {
			records, id, _ = b.Poll(consumer, "ack=none&chunks=all&wait=1s"+query)
			return len(records) > 0
		})
		return records, id
	}
	hasMetrics := func(group string) bool {
		return slices.ContainsFunc(c.Live(), func(b *harness.Broker) bool {
			return strings.Contains(b.Must(t, 200, "GET", harness.MetricsPort, "/metrics", "").Body, `group="`+group+`"`)
		})
	}
	b.CreateTopic(t, "jobs", 1, `{"maxRecordBytes":4194304}`)
	large := `"` + strings.Repeat("x", 1_500_000) + `"`
	for _, value := range []string{large, "1", "2"} {
		b.MustProduce(t, "jobs", "k", value)
	}
	for group, settings := range map[string]string{
		"nacks":     `{"deadLetterTopic":"dead","maxDeliveries":1}`,
		"crashes":   `{"deadLetterTopic":"dead","maxDeliveries":2,"countTimeouts":true}`,
		"delays":    `{"deadLetterTopic":"dead","retryDelay":"1d","retryDelayMax":"1d"}`,
		"abandoned": `{}`,
	} {
		admin(200, "PATCH", "/v1/groups/"+group+"/config", "\ufeff"+settings)
		b.Register(t, group, group, "jobs")
	}
	poll("crashes", "&maxRecords=1")
	b.Register(t, "crashes", "crashes", "jobs")
	poll("crashes", "")
	eventually("the group has lag metrics", func() bool { return hasMetrics("abandoned") })
	b.Must(t, 200, "POST", harness.ConsumePort, "/v1/consumer/goodbye?consumerId=abandoned", "")
	// The nacks also flush the timeout count, and the kill races with the dead-letter writes.
	for i, consumer := range []string{"delays", "nacks"} {
		_, id := poll(consumer, []string{"&maxRecords=1", ""}[i])
		b.Must(t, 204, "POST", harness.ConsumePort, "/v1/consumer/nack?consumerId="+consumer, fmt.Sprintf(`{"ack":%q}`, id))
	}

	c.Kill(0)
	if records, _ := poll("crashes", ""); len(records) != 1 || records[0].Offset != 0 {
		t.Fatalf("the new leader delivered %d records, want only the suspect", len(records))
	}
	b.Register(t, "crashes", "crashes", "jobs")
	if records, _ := poll("crashes", ""); records[0].Offset != 1 {
		t.Fatalf("got offset %d after the second crash, want 1", records[0].Offset)
	}
	admin(200, "PATCH", "/v1/topics/jobs", `{"config":{"retentionMs":1000}}`)
	eventually("retention empties the source topic", func() bool { return b.Topic(t, "jobs").Logs[0].Start == 3 })
	admin(200, "GET", "/v1/groups/abandoned", "") // nothing expires while a broker is down

	c.Start(t, 0)
	eventually("only the abandoned group expires", func() bool {
		return !strings.Contains(admin(200, "GET", "/v1/groups", ""), "abandoned") && !hasMetrics("abandoned")
	})
	if settings := admin(200, "GET", "/v1/groups/delays/config", ""); !strings.Contains(settings, `"dead"`) {
		t.Errorf("a group with a member expired: %s", settings)
	}
	var got []string
	for _, r := range slices.Concat(b.ReadAll(t, "dead", 3)...) {
		got = append(got, fmt.Sprintf("%s %t", r.Headers[0][1], string(r.Value) == large))
	}
	slices.Sort(got)
	if want := []string{`"crashes" true`, `"delays" true`, `"nacks" false`, `"nacks" false`, `"nacks" true`}; !slices.Equal(got, want) {
		t.Errorf("dead letters (group, is large): %q, want %q", got, want)
	}
}
