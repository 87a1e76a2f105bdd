package api_test

import (
	"strings"
	"testing"
)

func TestJobDurationsWithoutAUnitGetAWarning(t *testing.T) {
	b := startWithRecords(t)
	b.Do("PUT /v1/queues/q", `{"topics":["t"]}`, nil)
	for _, c := range []struct{ request, body string }{
		{"POST /v1/topic/t/messages?delay=$D", "1"},
		{"POST /v1/transactions", `{"topic":"t","value":1,"headers":{"skein-delay":"$D"}}`},
		{"PUT /v1/schedules/s", `{"topic":"t","value":1,"every":"1d","headers":{"skein-delay":"$D"}}`},
		{"POST /v1/queues/q/receive?topic=t&lease=$D", ""},
		{"PATCH /v1/queues/q", `{"retryDelay":"$D"}`},
		{"PATCH /v1/queues/q", `{"lease":"$D"}`},
		{"PATCH /v1/groups/g/config", `{"retryDelay":"$D"}`},
	} {
		for duration, want := range map[string]bool{"3600": true, "3600ms": false} {
			fill := strings.NewReplacer("$D", duration).Replace
			header := expect(t, b, fill(c.request), fill(c.body), "HTTP/1.1 20")
			warnings := strings.Join(header.Values("Skein-Warning"), "; ")
			if strings.Contains(warnings, "in milliseconds") != want {
				t.Errorf("%s %s: got the warnings %q", fill(c.request), fill(c.body), warnings)
			}
		}
	}
	expect(t, b, "PATCH /v1/queues/q", `{"retryDelay":"60","lease":"5 minutes"}`, `"retryDelay":"60ms"`, `"lease":"5m"`)
}
