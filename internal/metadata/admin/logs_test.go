//go:build integration

package admin_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// cluster verify, plan and recover see only the logs that are listed.
func TestEveryStoredLogIsListed(t *testing.T) {
	dir := t.TempDir()
	b := nodetest.Start(t, "--data-dir", dir)
	b.Create("t", 1)
	b.Add("t", 0, client.Record{})
	b.Begin("id", "t")
	b.Do("PUT /v1/queues/q", `{"topics":["t"]}`, nil)
	stored, err := os.ReadDir(filepath.Join(dir, "data", "logs"))
	if err != nil {
		t.Fatal(err)
	}
	var held topology.Holdings
	b.Do("GET /v1/brokers/0/logs", "", &held)
	for _, topic := range stored {
		if !slices.ContainsFunc(held.Logs, func(h topology.Holding) bool { return h.Log.Topic.String() == topic.Name() }) {
			t.Errorf("the logs of %s are not listed", topic.Name())
		}
	}
	names := map[string]int{}
	for _, h := range held.Logs {
		names[h.Name]++
	}
	if names["t"] != 1 || names["@queues:t"] != 1 {
		t.Errorf("the logs by name are %v, want one of t and one of @queues:t", names)
	}
}
