//go:build integration

package growth

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestErrorsNameOnlyWhatTheCallerMaySee(t *testing.T) {
	const password = "a long password"
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	as := func(user string) []string {
		return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))}
	}
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1, "--auth=optional", "--admin-password-file="+file)
		w := &world{Cluster: c, API: c.API(t), t: t}
		allow := func(operation, resource, name string) {
			acl := fmt.Sprintf(`{"acls":[{"principal":"User:ann","operation":%q,"resource":%q,"name":%q}]}`, operation, resource, name)
			w.Want(204, "POST /v1/acls", acl, as("admin")...)
		}
		w.Want(204, "PUT /v1/users/ann", fmt.Sprintf(`{"password":%q}`, password), as("admin")...)
		w.Want(201, "POST /v1/topics", `{"name":"t","partitions":1}`, as("admin")...)
		w.Want(201, "PUT /v1/queues/payroll", `{"topics":["t"],"ordering":"key"}`, as("admin")...)
		id := w.remind(as("admin")...)
		expect := func(r nodetest.Response, namesQueue, namesJob bool) {
			t.Helper()
			if strings.Contains(r.Body, "payroll") != namesQueue || strings.Contains(r.Body, id) != namesJob {
				t.Errorf("got %s; want the queue's name: %t, and the job's id: %t", r.Body, namesQueue, namesJob)
			}
		}
		grow := func() nodetest.Response { return w.Want(409, "PATCH /v1/topics/t", partitionsBody(2), as("ann")...) }
		compact := func() nodetest.Response {
			return w.Want(400, "PATCH /v1/topics/t", `{"config":{"cleanupPolicy":"compact"}}`, as("ann")...)
		}

		allow("alter", "topic", "t")
		expect(grow(), false, false)
		expect(compact(), false, false)
		allow("describe", "group", "payroll")
		expect(grow(), true, false)
		expect(compact(), true, false)
		allow("read", "topic", "t")
		expect(grow(), true, true)
		allow("all", "group", "own")
		expect(w.Want(400, "PUT /v1/queues/own", `{"topics":["t"]}`, as("ann")...), false, false)
	})
}
