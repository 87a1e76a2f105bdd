//go:build integration || cluster

package backups

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestRestoreKeepsKeyOrderAndBoundaries(t *testing.T) {
	b := start(t)
	b.Do("POST /v1/topics", `{"name":"t","partitions":2,"config":{"keepKeyOrder":true}}`, nil)
	b.Add("t", 1, client.Record{Value: []byte("1")}, client.Record{Value: []byte("2")})
	b.Do("PATCH /v1/topics/t", `{"partitions":5}`, nil)
	b.next()

	target := nodetest.Start(t)
	api, err := apiclient.New(apiclient.Config{Brokers: target.URL, Timeout: time.Minute})
	b.must(err)
	defer api.Close()
	plan, err := restore.NewPlan(t.Context(), b.store, restore.Request{}, restore.Target{Level: topology.LatestLevel})
	b.must(err)
	b.must((&restore.Run{Plan: plan, Store: b.store, Client: api, Patience: time.Minute, Warn: func(text string) { t.Error(text) }}).Do(t.Context()))

	var restored topology.Topic
	target.Do("GET /v1/topics/t", "", &restored)
	got := restored.Boundaries()
	if !restored.Config.KeepsKeyOrder() || len(got) != 1 || !slices.Equal(got[0].Ends, []topology.Offset{0, 2}) {
		t.Errorf("the restored topic has the config %+v and the boundaries %v", restored.Config, got)
	}
}
