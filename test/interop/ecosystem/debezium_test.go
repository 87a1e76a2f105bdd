//go:build ecosystem

package ecosystem

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Debezium relies on automatic topic creation, also for its heartbeat topic, whose name starts with
// two underscores. If that fails, the task delivers the snapshot and then stalls as RUNNING.
func TestDebezium(t *testing.T) {
	classPath := jars(t, "debezium")
	c, db := startCluster(t), startPostgres(t)
	db.run("CREATE TABLE items (key text PRIMARY KEY, value text)")
	changes := c.newPipe(db.upsert, "shop.public.items")
	changes.decode = func(r *kgo.Record) record {
		var event struct {
			Payload struct{ After struct{ Key, Value string } }
		}
		must(t, json.Unmarshal(r.Value, &event))
		return record{event.Payload.After.Key, event.Payload.After.Value}
	}
	changes.write(1) // the snapshot

	url := "http://" + harness.FreeHost(t) + ":8083"
	worker := java(t, "Kafka Connect", classPath, "org.apache.kafka.connect.cli.ConnectDistributed", tempFile(t,
		"bootstrap.servers="+c.bootstrap, "group.id=connect", "listeners="+url, "plugin.discovery=service_load",
		"key.converter=org.apache.kafka.connect.json.JsonConverter",
		"value.converter=org.apache.kafka.connect.json.JsonConverter",
		"config.storage.topic=configs", "offset.storage.topic=offsets", "status.storage.topic=statuses",
		"offset.flush.interval.ms=1000",
	))
	worker.Await("the connector is created", func() bool {
		return strings.Contains(request(t, "PUT", url+"/connectors/shop/config", `{
			"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
			"database.hostname": "`+db.host+`", "database.user": "postgres", "database.dbname": "postgres",
			"topic.prefix": "shop", "heartbeat.interval.ms": "1000"}`), `"tasks"`)
	})
	changes.tool = worker
	changes.await()
	c.throughKill(changes.output, changes)

	heartbeats := func() (n int64) {
		for _, log := range c.live().Topic(t, "__debezium-heartbeat.shop").Logs {
			n += log.HighWatermark
		}
		return n
	}
	before := heartbeats()
	worker.Await("another heartbeat arrives", func() bool { return heartbeats() > before })
	worker.Await("the task is running and has stored its position", func() bool {
		return strings.Contains(request(t, "GET", url+"/connectors/shop/tasks/0/status", ""), "RUNNING") &&
			strings.Contains(request(t, "GET", url+"/connectors/shop/offsets", ""), `"lsn_commit"`)
	})
}

// request calls Connect's REST API. It returns the body of any response, or else the error.
func request(t *testing.T, method, url, body string) string {
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := (&http.Client{Timeout: timeout}).Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // the caller retries if a part is missing
	if resp.StatusCode == http.StatusBadRequest {
		t.Fatalf("%s %s: %s", method, url, text)
	}
	return string(text)
}

func (db *postgres) upsert(records []record) {
	var sql strings.Builder
	for _, r := range records {
		fmt.Fprintf(&sql, "INSERT INTO items VALUES ('%s', '%s') ON CONFLICT (key) DO UPDATE SET value = excluded.value;\n", r.key, r.value)
	}
	db.run(sql.String())
}
