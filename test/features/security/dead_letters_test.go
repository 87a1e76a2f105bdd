//go:build cluster

package security

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestDeadLettersNeedEachPermission(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(aclPassword), 0o600); err != nil {
		t.Fatal(err)
	}
	b := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_AUTH": "required", "SKEIN_ADMIN_PASSWORD_FILE": file}})
	admin, user := aclUser{t, b, "admin"}, aclUser{t, b, "operator"}
	admin.expect(204, "PUT /v1/users/operator", `{"password":"`+aclPassword+`"}`)
	for _, name := range []string{"jobs", "secret", "dlq.q"} {
		admin.expect(201, "POST /v1/topics", `{"name":"`+name+`","partitions":1}`)
	}
	admin.expect(201, "PUT /v1/queues/q", `{"topics":["jobs","secret"]}`)
	admin.expect(200, "POST /v1/topic/jobs/messages", "1")
	var jobs []struct{ Receipt string }
	admin.check(json.Unmarshal([]byte(admin.expect(200, "POST /v1/queues/q/receive?topic=jobs&wait=10s", "")), &jobs))
	admin.expect(204, "POST /v1/queues/q/nack?dead=true&receipt="+jobs[0].Receipt, "")
	const path, groupPath = " /v1/queues/q/dead-letters", " /v1/groups/q/dead-letters"
	harness.Eventually(t, time.Minute, "the letter", func() bool { return strings.Contains(admin.expect(200, "GET"+path, ""), "jobs:0:0") })

	reads := []string{"describe group q", "read topic dlq.q"}
	views := []string{"describe group q", "read topic jobs"}
	writes := []string{"read group q", "read topic dlq.q", "write topic dlq.q"}
	for _, c := range []struct {
		request, want string
		grants        []string
	}{
		{"GET /v1/queues/q/jobs/jobs:0:0", `"deliveries":1`, views},
		{"GET /v1/queues/q/jobs?state=recent", "jobs:0:0", views},
		{"GET" + path, "jobs:0:0", reads},
		{"GET" + path + "/errors", `"total":1`, reads},
		{"GET" + path + "?deadLetterTopic=secret", `"letters":[]`, []string{"describe group q", "read topic secret"}},
		{"GET" + groupPath, "jobs:0:0", reads},
		{"GET" + groupPath + "/errors?closed=true", `"total":1`, reads},
		{"GET" + groupPath + "?deadLetterTopic=secret", `"letters":[]`, []string{"describe group q", "read topic secret"}},
		{"POST" + groupPath + "/discard?all=true&dryRun=true", `"discarded":1`, writes},
		{"POST" + groupPath + "/retry?all=true&dryRun=true", `"reason":"forbidden"`, writes},
		{"POST" + path + "/discard?all=true&dryRun=true", `"discarded":1`, writes},
		{"POST" + path + "/retry?all=true&dryRun=true", `"retried":1`, append(slices.Clone(writes), "read topic jobs", "read topic secret")},
		{"POST" + path + "/retry?id=jobs:0:0&produce=true", `"retried":1`, append(slices.Clone(writes), "read topic jobs", "write topic jobs")},
	} {
		admin.expect(204, "POST /v1/acls", aclBody(user.name, c.grants...))
		for _, grant := range c.grants {
			admin.expect(204, "POST /v1/acls/remove", aclBody(user.name, grant))
			denial := user.expect(403, c.request, "")
			if strings.Contains(denial, "secret") && !strings.Contains(c.request, "secret") {
				t.Errorf("%s without %s names a hidden topic: %s", c.request, grant, denial)
			}
			admin.expect(204, "POST /v1/acls", aclBody(user.name, grant))
		}
		if got := user.expect(200, c.request, ""); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.request, got, c.want)
		}
		admin.expect(204, "POST /v1/acls/remove", aclBody(user.name, c.grants...))
	}
	if got := strings.Count(b.Log(), "-dead-letters"); got != 1 {
		t.Errorf("%d actions were audited, want only the one that was no dry run", got)
	}

	// A client may write letters, so they must not make the broker read or write a topic for it.
	admin.expect(200, "POST /v1/topic/secret/messages", "1")
	admin.expect(200, "POST /v1/groups/g/seek", `{"topic":"secret","to":"latest"}`)
	admin.expect(204, "POST /v1/acls", aclBody(user.name, "read group g", "read topic dlq.q", "write topic dlq.q"))
	for _, offset := range []string{"0", "9"} {
		headers := `[["skein-dlq-group","g"],["skein-dlq-topic","secret"],["skein-dlq-partition","0"],["skein-dlq-offset","` + offset + `"]]`
		admin.expect(200, "POST /v1/topic/dlq.q/messages", `{"value":2,"headers":`+headers+`}`, "Content-Type", "application/vnd.skein.records+json")
	}
	for _, c := range []struct{ grant, want string }{
		{"describe topic secret", `"retried":0,"produced":0,"finished":0,"discarded":0,"skipped":2`},
		{"read topic secret", `"retried":1,"produced":0,"finished":0,"discarded":0,"skipped":1`},
		{"write topic secret", `"retried":0,"produced":1,"finished":0,"discarded":0,"skipped":0`},
	} {
		admin.expect(204, "POST /v1/acls", aclBody(user.name, c.grant))
		got := user.expect(200, "POST /v1/groups/g/dead-letters/retry?all=true&produce=true&deadLetterTopic=dlq.q", "")
		if !strings.Contains(got, c.want) {
			t.Errorf("with %s: %s, want %s", c.grant, got, c.want)
		}
	}
}
