//go:build cluster

package webhooks

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestRevocationStopsAPush(t *testing.T) {
	t.Parallel()
	const password = "a test password"
	var pushed atomic.Int32
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { pushed.Add(1) }))
	defer receiver.Close()
	dir := t.TempDir()
	env := settings(t, dir, receiver.URL, "")
	env["SKEIN_AUTH"] = "required"
	env["SKEIN_ADMIN_PASSWORD_FILE"] = write(t, dir, "password", password)
	b := harness.Start(t, harness.Options{Env: env})
	as := func(user string, want int, method, path, body string) string {
		t.Helper()
		credentials := base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
		return b.Must(t, want, method, port, path, body, "Authorization", "Basic "+credentials).Body
	}
	produce := func() { as("admin", 200, "POST", "/v1/topic/jobs/messages", "{}") }
	expect := func(records int, pushError string) {
		t.Helper()
		harness.Eventually(t, time.Minute, "the queue's status", func() bool {
			var s status
			err := json.Unmarshal([]byte(as("admin", 200, "GET", "/v1/queues/q", "")), &s)
			return err == nil && s.Acked == records && strings.Contains(s.PushError, pushError)
		})
		if got := int(pushed.Load()); got != records {
			t.Fatalf("%d records were pushed, want %d", got, records)
		}
	}
	const read = `{"acls":[{"principal":"*","resource":"topic","name":"jobs","operation":"read"}]}`
	as("admin", 204, "PUT", "/v1/users/ann", `{"password":"`+password+`"}`)
	as("admin", 204, "POST", "/v1/acls", `{"acls":[{"principal":"User:ann","resource":"group","name":"q","operation":"all"}]}`)
	as("admin", 204, "POST", "/v1/acls", read)
	produce()
	as("admin", 201, "PUT", "/v1/queues/q", `{"topics":["jobs"]}`)
	as("ann", 200, "PATCH", "/v1/queues/q", `{"push":"hook"}`)
	expect(1, "")

	as("admin", 204, "POST", "/v1/acls/remove", read)
	produce()
	as("ann", 403, "PATCH", "/v1/queues/q", `{"paused":false}`)
	expect(1, "User:ann")
	as("admin", 204, "POST", "/v1/acls", read)
	expect(2, "")

	as("admin", 204, "DELETE", "/v1/users/ann", "")
	produce()
	expect(2, "User:ann")
	as("admin", 200, "PATCH", "/v1/queues/q", `{"push":"hook"}`)
	expect(3, "")
}
