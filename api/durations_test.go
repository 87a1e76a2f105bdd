package api_test

import (
	"strings"
	"testing"
)

func TestJobDurationsWithoutAUnitAreRejected(t *testing.T) {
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
		for duration, want := range map[string][]string{"3600": {"400 Bad", "write 3600s"}, "3600ms": {"HTTP/1.1 20"}} {
			fill := strings.NewReplacer("$D", duration).Replace
			expect(t, b, fill(c.request), fill(c.body), want...)
		}
	}
	expect(t, b, "POST /v1/transactions", `{"topic":"t","value":1,"headers":{"Skein-Delay":"1h"}}`, "400 Bad", "write skein-delay")
	expect(t, b, "POST /v1/queues/q/nack?receipt=r&delay=3600", "", "400 Bad", "write 3600s")
	expect(t, b, "POST /v1/consumer/nack?consumerId=c", `{"delay":"3600"}`, "400 Bad", "write 3600s")
	expect(t, b, "POST /v1/topic/t/writes", `[{"record":{"value":1},"delay":"3600"}]`, `"status":400`, "write 3600s")
	expect(t, b, "PATCH /v1/queues/q", `{"retryDelay":"0","lease":"5 minutes"}`, `"retryDelay":"0s"`, `"lease":"5m"`)
}
