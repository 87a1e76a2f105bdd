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

// testStandby upgrades the standby of a primary that stays at release old.
func testStandby(t *testing.T, old release) {
	primary := harness.Start(t, harness.Options{Binary: old.binary, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092"}})
	for _, name := range []string{"early", "deleted", "recreated"} {
		primary.CreateTopic(t, name, 1, "")
		primary.Must(t, 201, "PUT", port, "/v1/queues/"+name, fmt.Sprintf(`{"topics":[%q]}`, name))
		primary.MustProduce(t, name, "", `"old"`)
	}
	file := filepath.Join(t.TempDir(), "links.yaml")
	const link = "links: [{name: main, servers: %q, http-servers: %q, topics: '*', jobs: true}]"
	mustAll(t, os.WriteFile(file, fmt.Appendf(nil, link, primary.Addr(harness.KafkaPort), primary.URL(port, "")), 0o600))
	options := harness.Options{Binary: old.binary, Dir: t.TempDir(), Env: map[string]string{"SKEIN_LINKS_FILE": file}}
	standby := harness.Start(t, options)
	awaitStatus := func(text string, count int) {
		t.Helper()
		harness.Eventually(t, time.Minute, "the status has "+text, func() bool {
			_, _ = standby.Do("POST", port, "/v1/links/main/sync", nil) // only shortens the wait
			return strings.Count(standby.Must(t, 200, "GET", port, "/v1/links", "").Body, text) == count
		})
	}
	awaitStatus(`"end":1`, 3)

	standby.Kill()
	options.Binary = ""
	standby = harness.Start(t, options)
	primary.Must(t, 204, "DELETE", port, "/v1/topics/early", "")
	awaitStatus("following a deletion needs feature level 8", 1)
	standby.Must(t, 200, "POST", port, "/v1/cluster/upgrade", "")
	awaitStatus("it went missing before feature level 8", 1)

	primary.Must(t, 204, "DELETE", port, "/v1/topics/deleted", "")
	primary.Must(t, 204, "DELETE", port, "/v1/topics/recreated", "")
	primary.CreateTopic(t, "recreated", 1, "")
	primary.MustProduce(t, "recreated", "", `"new"`)
	primary.MustProduce(t, "recreated", "", `"new"`)
	awaitStatus(`"name":"__deleted.`, 2)
	awaitStatus(`"end":2`, 1)
	standby.Must(t, 200, "POST", port, "/v1/links/main/failover", "{}")
	standby.Must(t, 404, "GET", port, "/v1/queues/deleted", "")
	jobs := standby.Must(t, 200, "POST", port, "/v1/queues/recreated/receive?topic=recreated&wait=10s&create=false", "").Body
	if strings.Contains(jobs, `"old"`) || !strings.Contains(jobs, `"new"`) {
		t.Errorf("the recreated queue delivers %s", jobs)
	}
}
