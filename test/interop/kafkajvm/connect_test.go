//go:build kafka

package kafkajvm

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// worker is a Kafka Connect worker in distributed mode.
type worker struct {
	*jvm
	url string
}

func startWorker(c *cluster, host string) worker {
	url := "http://" + host + ":8083"
	return worker{c.java(allJars, "org.apache.kafka.connect.cli.ConnectDistributed", c.properties(
		"group.id=connect", "listeners="+url, "plugin.discovery=service_load",
		"key.converter=org.apache.kafka.connect.storage.StringConverter",
		"value.converter=org.apache.kafka.connect.storage.StringConverter",
		"config.storage.topic=configs", "config.storage.segment.ms=1000",
		"offset.storage.topic=offsets", "offset.storage.segment.ms=1000",
		"status.storage.topic=statuses", "status.storage.segment.ms=1000",
		"offset.flush.interval.ms=200", "scheduled.rebalance.max.delay.ms=0", "heartbeat.interval.ms=500",
	)), url}
}

// request repeats a REST call until it succeeds with a response that contains want. Workers reject
// calls while they start or rebalance.
func (w worker) request(method, path, body, want string) {
	w.t.Helper()
	client := http.Client{Timeout: timeout}
	w.Await(fmt.Sprintf("%s %s returns %q", method, path, want), func() bool {
		req, err := http.NewRequest(method, w.url+path, strings.NewReader(body))
		must(w.t, err)
		req.Header.Set("Content-Type", "application/json")
		resp, err := client.Do(req)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		got, err := io.ReadAll(resp.Body)
		return err == nil && resp.StatusCode < 300 && strings.Contains(string(got), want)
	})
}

func (w worker) configure(connector string, limit int) {
	w.t.Helper()
	w.request("PUT", "/connectors/"+connector+"/config", fmt.Sprintf(`{"connector.class":"CounterSource","limit":"%d"}`, limit), "")
}

func (w worker) awaitOffset(last int) {
	w.t.Helper()
	w.request("GET", "/connectors/counter/offsets", "", fmt.Sprintf(`{"last":%d}`, last))
}

func TestConnect(t *testing.T) {
	c := startCluster(t, harness.ClusterOptions{})
	c.live().CreateTopic(t, "numbers", 1, "")
	first := startWorker(c, c.Hosts[0])
	first.configure("deleted", 0)
	first.configure("counter", 100)
	victim := c.coordinator("connect")
	first.Await("the connector produces", func() bool { return len(c.records("numbers")) > 0 })

	c.Kill(victim)
	first.awaitOffset(100)
	first.request("DELETE", "/connectors/deleted", "", "")
	first.configure("counter", 110)
	first.awaitOffset(110)

	c.Start(t, victim)
	c.WaitWhole(t, timeout)
	for _, topic := range []string{"configs", "offsets", "statuses"} {
		c.awaitCompacted(topic)
	}
	before, highest := c.records("numbers"), 0
	for _, r := range before { // Connect's producer is not idempotent, so numbers can repeat
		if number(t, r.Value) == highest+1 {
			highest++
		}
	}
	if highest != 110 {
		t.Fatalf("number %d is missing", highest+1)
	}

	// A second worker loads the compacted topics, joins the group and takes over.
	second := startWorker(c, c.Hosts[1])
	second.request("GET", "/connectors", "", `["counter"]`)
	second.request("GET", "/connectors/counter/config", "", `"limit":"110"`)
	second.request("GET", "/connectors/counter/tasks/0/status", "", "RUNNING")
	first.stop()
	second.configure("counter", 111)
	second.awaitOffset(111)
	c.WaitAlike(t, "numbers")
	if added := c.records("numbers")[len(before):]; len(added) != 1 || number(t, added[0].Value) != 111 {
		t.Errorf("the restored connector wrote %+v, want only 111", added)
	}
}
