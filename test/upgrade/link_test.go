//go:build cluster

package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// testLink copies a group, a schedule and a queue's changing progress between two releases. The names of
// the further topics take 252 bytes each in a request.
func testLink(t *testing.T, from, to release, furtherTopics int) {
	primary := harness.Start(t, harness.Options{Binary: from.binary, Dir: from.dir, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092"}})
	for i := range furtherTopics {
		primary.CreateTopic(t, fmt.Sprintf("a%0248d", i), 1, "")
	}
	primary.CreateTopic(t, "jobs", 1, "")
	primary.Must(t, 201, "PUT", port, "/v1/queues/q", `{"topics":["jobs"]}`)
	primary.Must(t, 201, "PUT", port, "/v1/schedules/s", `{"topic":"jobs","value":1,"every":"1d","paused":true}`)
	primary.Must(t, 200, "PATCH", port, "/v1/groups/g/config", `{"maxDeliveries":17}`)

	file := filepath.Join(t.TempDir(), "links.yaml")
	const link = "links: [{name: main, servers: %q, http-servers: %q, topics: '*', groups: '*', jobs: true}]"
	mustAll(t, os.WriteFile(file, fmt.Appendf(nil, link, primary.Addr(harness.KafkaPort), primary.URL(port, "")), 0o600))
	standby := harness.Start(t, harness.Options{Binary: to.binary, Dir: to.dir, Env: map[string]string{"SKEIN_LINKS_FILE": file}})
	await := func(path, text string) {
		t.Helper()
		harness.Eventually(t, time.Minute, path+" has "+text, func() bool {
			_, _ = standby.Do("POST", port, "/v1/links/main/sync", nil) // only shortens the wait
			response, err := standby.Do("GET", port, path, nil)
			return err == nil && strings.Contains(response.Body, text)
		})
	}

	for n := 1; n <= 2; n++ {
		primary.MustProduce(t, "jobs", "", "1")
		var jobs []struct{ Receipt string }
		primary.MustJSON(t, &jobs, "POST", port, "/v1/queues/q/receive?topic=jobs&wait=10s", "")
		primary.Must(t, 204, "POST", port, "/v1/queues/q/ack?receipt="+jobs[0].Receipt, "")
		primary.Must(t, 200, "POST", port, "/v1/groups/g/seek", `{"topic":"jobs","to":"latest"}`)
		await("/v1/queues/q", fmt.Sprintf(`"acked":%d`, n))
		await("/v1/groups/g", fmt.Sprintf(`"committed":%d`, n))
	}
	await("/v1/groups/g/config", `"maxDeliveries":17`)
	await("/v1/schedules/s", `"standbyOf":"main"`)
	await("/v1/links", `"groups":["g"]`)
	checkNackedRecordSurvives(t, primary, standby)
}

// checkNackedRecordSurvives fails over while a retry is pending.
func checkNackedRecordSurvives(t *testing.T, primary, standby *harness.Broker) {
	primary.MustProduce(t, "jobs", "", `"nacked"`)
	awaitRecord := func(b *harness.Broker) (pollID string) {
		b.Register(t, "c", "g", "jobs")
		harness.Eventually(t, time.Minute, "the record is delivered", func() bool {
			records, id, _ := b.Poll("c", "wait=1s&ack=none")
			pollID = id
			return len(records) == 1 && records[0].Offset == 2
		})
		return pollID
	}
	id := awaitRecord(primary)
	primary.Must(t, 204, "POST", port, "/v1/consumer/nack?consumerId=c&ack="+id, `{"delay":"1s"}`)
	primary.Must(t, 204, "POST", port, "/v1/consumer/commit?consumerId=c&ack="+id, "")
	harness.Eventually(t, time.Minute, "the standby has the record", func() bool {
		records, _, _ := standby.ReadPartition(t, "jobs", 0, 0)
		return len(records) == 3
	})
	t.Log(standby.Must(t, 200, "POST", port, "/v1/links/main/sync", "").Body)
	standby.Must(t, 200, "POST", port, "/v1/links/main/failover", "{}")
	awaitRecord(standby)
}
