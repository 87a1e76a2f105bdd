//go:build cluster

package wire

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// TestRequestPolicy checks that a real broker applies its origin settings and query aliases.
func TestRequestPolicy(t *testing.T) {
	const app, viewer, other = "https://app.test", "https://viewer.test", "https://other.test"
	b := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_ALLOWED_ORIGINS": app, "SKEIN_STREAM_ORIGINS": viewer}})
	for _, c := range []struct {
		port                 int
		method, path, origin string
		status               int
		shared, warning      string
	}{
		{harness.ProducePort, "POST", "/v1/topics/t/messages?key=k&split=lines", app, 200, app, ""},
		{harness.ProducePort, "POST", "/v1/topic/t/messages", viewer, 403, "", ""},
		{harness.AdminPort, "POST", "/v1/groups/g/seek", other, 403, "", ""},
		{harness.ConsumePort, "GET", "/v1/topic/none/stream", viewer, 404, viewer, ""},
		{harness.ConsumePort, "GET", "/v1/topic/none/stream", other, 404, "", ""},
		{harness.ConsumePort, "GET", "/v1/topic/t/stream?groupId=g", other, 403, "", ""},
		{harness.ConsumePort, "POST", "/v1/consumer/register?consumer_id=c&group.id=g&topic=t&from=earliest&idleTimeout=1m", "", 200, "", ""},
		{harness.AdminPort, "POST", "/v1/consumer/poll?consumerId=c&wait=10s&timeout=1", "", 400, "", ""},
		{harness.ConsumePort, "POST", "/v1/consumer/poll?consumerId=c&wait=10s&timeout=1", "", 200, "", `did you mean "wait"`},
		{harness.ProducePort, "POST", "/v1/topic/t/messages?split=lines&dealy=1h", "", 200, "", `did you mean "delay"`},
		{harness.ProducePort, "POST", "/v1/transactions?dealy=1h", "", 400, "", ""},
		{harness.AdminPort, "GET", "/v1/groups/g", "", 200, "", ""},
	} {
		body := ""
		if c.port == harness.ProducePort {
			body = "1\n2"
		}
		req, err := http.NewRequest(c.method, b.URL(c.port, c.path), strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Origin", c.origin)
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		h, warning := resp.Header, resp.Header.Get("Skein-Warning")
		if resp.StatusCode != c.status || h.Get("Access-Control-Allow-Origin") != c.shared || h.Get("Vary") != "Origin" ||
			!strings.Contains(warning, c.warning) || c.warning == "" && warning != "" {
			t.Errorf("%+v: got %d %v", c, resp.StatusCode, h)
		}
	}
}
