package api_test

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/api"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func wantReason(t *testing.T, r nodetest.Response, reason string) {
	t.Helper()
	if got := r.Header.Get("Skein-Reason"); got != reason {
		t.Errorf("reason %q, want %q: %s", got, reason, r.Body)
	}
	if !strings.Contains(string(api.OpenAPI), "`"+reason+"`") {
		t.Errorf("the document lacks the reason %s", reason)
	}
}

func TestEveryBrokerGivesTheReasonOfARejection(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 3, "--max-partitions=10")
		all := cluster.API(t)
		all.Want(201, "POST /v1/topics", `{"name":"t","partitions":1}`)
		all.Want(201, "PUT /v1/queues/q", `{"topics":["t"]}`)
		all.Want(200, "POST /v1/topic/t/messages", "1")
		all.Want(200, "POST /v1/queues/q/receive?topic=t&wait=5s", "")
		all.Want(200, "POST /registry/subjects/x/versions", `{"schema":"\"int\""}`)
		takenID := `{"source":"cuts/c","document":{"schemas":{"versions":[{"subject":"y","version":1,"id":1,"schema":"\"long\""}]}}}`
		for _, url := range cluster.URLs() {
			at := all.At(url)
			wantReason(t, at.Want(409, "POST /v1/topics", `{"name":"t","partitions":2}`), "topic-exists")
			wantReason(t, at.Want(409, "POST /v1/topics", `{"name":"u","partitions":10,"dryRun":true}`), "partition-limit")
			wantReason(t, at.Want(400, "POST /v1/topics", `{"name":"u","config":{"remoteStorage":true}}`), "no-archive")
			wantReason(t, at.Want(409, "POST /v1/groups/q/seek", `{"topic":"t","to":"latest"}`), "queue-in-use")
			wantReason(t, at.Do("POST /v1/restore/metadata", takenID), "schemas-rejected")
			if r := at.Want(409, "POST /v1/topics", `{"name":"u","partitions":10}`); r.Header.Get("Skein-Reason") == "topic-exists" {
				t.Errorf("a missing topic exists: %s", r.Body)
			}
		}
	})
}

func TestBackupToAnotherStoreHasAReason(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		store := storetest.NewMemory()
		api := nodetest.StartClusterWithStore(t, 1, store).API(t)
		api.Want(200, "POST /v1/backups", "")
		for _, key := range store.Keys() {
			if err := store.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute)
		wantReason(t, api.Want(503, "POST /v1/backups", ""), "store-mismatch")
	})
}
