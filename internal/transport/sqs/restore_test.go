//go:build integration

package sqs_test

import (
	"maps"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/producing/importing"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

func TestRestoreKeepsAttributesIDsAndOwnership(t *testing.T) {
	restored := startBroker(t)
	store := storetest.NewMemory()
	node := nodetest.StartWithStore(t, store, "--archive-url", "file://"+t.TempDir(), "--backup-interval", "1h")
	old := &broker{Broker: node, t: t, client: sqstest.Client{Endpoint: node.URL}}

	old.Create("dead", 1)
	old.createQueue("dead", nil)
	old.createQueue("jobs", attributes{"MessageRetentionPeriod": "7200", "MaximumMessageSize": "4096", "RedrivePolicy": redriveTo("dead", "3")})
	old.call("TagQueue", request{"QueueUrl": "jobs", "Tags": attributes{"team": "mail"}})
	id := old.send("jobs", "kept")
	want := old.attributes("jobs")
	old.Do("POST /v1/backups", "", nil)

	restoreInto(t, restored.URL, store)
	if got := restored.attributes("jobs"); !maps.Equal(got, want) {
		t.Errorf("the attributes are\n%v\nwant\n%v", got, want)
	}
	if tags := restored.call("ListQueueTags", request{"QueueUrl": "jobs"}).Tags; tags["team"] != "mail" {
		t.Errorf("the tags are %v", tags)
	}
	if got := restored.receiveOne("jobs", nil); got.MessageID != id {
		t.Errorf("message %s is restored as %+v", id, got)
	}
	for name, isOwned := range map[string]bool{"jobs": true, "dead": false} {
		restored.call("DeleteQueue", request{"QueueUrl": name})
		if restored.hasTopic(name) == isOwned {
			t.Errorf("after its queue's deletion, topic %s exists: %t", name, isOwned)
		}
	}
}

func restoreInto(t *testing.T, url string, store objectstore.Store) {
	api, err := apiclient.New(apiclient.Config{Brokers: url, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	target, err := restore.Inspect(t.Context(), api)
	if err != nil {
		t.Fatal(err)
	}
	plan, err := restore.NewPlan(t.Context(), store, restore.Request{Margin: importing.Margin, SkipTiering: true}, target)
	if err != nil {
		t.Fatal(err)
	}
	run := restore.Run{Plan: plan, Store: store, Client: api, Patience: time.Minute, Warn: func(text string) { t.Error(text) }}
	if err := run.Do(t.Context()); err != nil {
		t.Fatal(err)
	}
}
