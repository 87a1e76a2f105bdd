//go:build integration

package client

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/skeinmq/skein/api"
)

// httpSteps run in order, and each builds on the earlier ones.
var httpSteps = []step{
	// Topics and records
	{op: "POST /v1/topics", body: `{"name":"t"}`, keep: "id", waits: announces},
	{op: "POST /v1/topics", body: `{"name":"dlq.q"}`, waits: announces},
	{op: "PUT /v1/topics/t"},
	{op: "PATCH /v1/topics/t", body: `{"config":{"retentionMs":86400000}}`, waits: announces},
	{op: "GET /v1/topics"},
	{op: "GET /v1/topics/t"},
	{op: "POST /v1/topic/t/messages?partition=0", body: `1`},
	{op: "POST /v1/topic/t/messages?partition=1", body: `1`},
	{op: "POST /v1/topic/t/messages?partition=2", body: `1`},
	{op: "POST /v1/topic/t/messages", body: `1`},
	{op: "POST /v1/topic/t/writes", body: `[{"record":{"value":1},"idempotencyKey":"w"}]`},
	{op: "POST /v1/transactions", body: `{"topic":"t","partition":0,"value":1} {"topic":"t","partition":1,"value":1}`},
	{op: "GET /v1/topic/t/partitions/0/records"},
	{op: "GET /v1/topic/t/partitions/1/records?last=1"},
	{op: "GET /v1/topic/t/partitions/2/records?time=2020-01-01T00:00:00Z"},
	{op: "GET /v1/topic/t/stream?from=earliest"},

	// The cluster
	{op: "GET /status"},
	{op: "GET /healthz/live"},
	{op: "GET /healthz/ready"},
	{op: "GET /metrics"},
	{op: "GET /v1/openapi.yaml"},
	{op: "GET /v1/brokers"},
	{op: "GET /v1/brokers/$peer"},
	{op: "GET /v1/brokers/$peer/logs"},
	{op: "GET /v1/brokers/$peer/logs/$id/0/sum?from=0&to=1"},
	{op: "GET /v1/generations?key=a"},
	{op: "GET /v1/links"},
	{op: "POST /v1/standby/export", body: `{"part":"groups"}`},
	{op: "POST /v1/standby/export", body: `{"part":"jobs"}`},
	{op: "GET /v1/standby/topics/t/partitions/0?topicId=$id"},
	{op: "GET /v1/cluster", waits: reportsBrokers},
	{op: "POST /v1/cluster/upgrade", waits: reportsBrokers},
	{op: "PUT /v1/cluster/repair-rate", body: `{"bytesPerSecond":0}`, waits: reportsBrokers},

	// Consumer groups
	{op: "PUT /v1/consumer/register?consumerId=c&group=g&topic=t", waits: announces},
	{op: "POST /v1/consumer/register?consumerId=c&group=g&topic=t", waits: announces},
	{op: "POST /v1/consumer/poll?consumerId=c&maxRecords=1&wait=5s"},
	{op: "POST /v1/consumer/poll?consumerId=c&maxRecords=1&wait=5s&ack=$poll"},
	{op: "POST /v1/consumer/heartbeat?consumerId=c"},
	{op: "POST /v1/consumer/commit?consumerId=c&ack=$poll"},
	{op: "POST /v1/consumer/poll?consumerId=c&maxRecords=1&wait=5s&ack=none"},
	{op: "POST /v1/consumer/nack?consumerId=c", body: `{"ack":"$poll"}`},
	{op: "GET /v1/groups"},
	{op: "GET /v1/groups/g"},
	{op: "GET /v1/groups/g/lag", waits: adoptsHistory}, // unless a periodic sample has come first
	{op: "GET /v1/groups/g/lag"},
	{op: "GET /v1/groups/g/blocked", waits: reportsBrokers},
	{op: "GET /v1/groups/g/config"},
	{op: "PATCH /v1/groups/g/config", body: `{"maxDeliveries":3}`, waits: announces},
	{op: "POST /v1/consumer/goodbye?consumerId=c", waits: findsConsumers},
	{op: "POST /v1/groups/g/seek", body: `{"topic":"t","to":"earliest"}`},
	{op: "POST /v1/groups/g/skip", body: `{"topic":"t","partition":0,"offset":0}`},
	{op: "POST /v1/groups/g/seek", body: `{"topic":"t","to":"latest"}`},
	{op: "POST /v1/groups/g/redeliver", body: `{"topic":"t","partition":0,"offset":0}`},
	{op: "GET /v3/kafka"},
	{op: "GET /v3/kafka/skein"},
	{op: "GET /v3/kafka/skein/topic"},
	{op: "GET /v3/kafka/skein/topic/t"},
	{op: "GET /v3/kafka/skein/topic/t/consumers"},
	{op: "GET /v3/kafka/skein/consumer"},
	{op: "GET /v3/kafka/skein/consumer/g"},
	{op: "GET /v3/kafka/skein/consumer/g/status"},
	{op: "GET /v3/kafka/skein/consumer/g/lag"},
	{op: "DELETE /v3/kafka/skein/consumer/g/topic/t"},
	{op: "DELETE /v3/kafka/skein/consumer/g"},
	{op: "DELETE /v1/groups/g/topics/t", waits: findsConsumers},
	{op: "DELETE /v1/groups/g", waits: findsConsumers},

	// Implicit acknowledgements, on PolarStreams' port. Only the first poll has to ask every broker.
	{op: "PUT /v1/consumer/register?consumerId=i&group=i&topic=t&from=earliest", waits: announces},
	{op: "POST /v1/consumer/poll?consumerId=i&maxRecords=1&wait=5s", waits: findsConsumers},
	{op: "POST /v1/consumer/poll?consumerId=i&maxRecords=1&wait=5s"},
	{op: "POST /v1/consumer/nack?consumerId=i", body: `{}`, waits: findsConsumers},
	{op: "POST /v1/consumer/commit?consumerId=i", waits: findsConsumers},

	// Queues
	{op: "PUT /v1/queues/q", body: `{"topics":["t"]}`},
	{op: "PATCH /v1/queues/q", body: `{"lease":"1h"}`},
	{op: "POST /v1/queues/q/receive?topic=t&wait=5s", keep: "receipt"},
	{op: "POST /v1/queues/q/nack?dead=true&receipt=$receipt"},
	{op: "POST /v1/queues/q/receive?topic=t", keep: "receipt"},
	{op: "POST /v1/transactions?queue=q&receipt=$receipt", body: `{"topic":"t","value":1}`},
	{op: "POST /v1/queues/q/receive?topic=t", keep: "receipt id"},
	{op: "POST /v1/queues/q/extend?receipt=$receipt"},
	{op: "GET /v1/queues"},
	{op: "GET /v1/queues/q"},
	{op: "GET /v1/queues/q/records"},
	{op: "GET /v1/queues/q/jobs?state=leased&records=true"},
	{op: "GET /v1/queues/q/jobs/$id"},
	{op: "GET /v1/topics/t/retention"},
	{op: "GET /v1/queues/q/workers", waits: reportsBrokers},
	{op: "GET /v1/queues/q/activity", waits: reportsBrokers},
	{op: "GET /v1/groups/q"},
	{op: "POST /v1/queues/q/ack?receipt=$receipt"},
	{op: "POST /v1/queues/q/jobs/$id/retry?delay=1h"},
	{op: "POST /v1/queues/q/jobs/$id/cancel"},
	{op: "GET /v1/queues/q/dead-letters"},
	{op: "GET /v1/queues/q/dead-letters/errors"},
	{op: "POST /v1/queues/q/dead-letters/retry?all=true"},
	{op: "POST /v1/queues/q/dead-letters/discard?all=true"},
	{op: "GET /v1/groups/q/dead-letters"},
	{op: "GET /v1/groups/q/dead-letters/errors"},
	{op: "POST /v1/groups/q/dead-letters/retry?all=true"},
	{op: "POST /v1/groups/q/dead-letters/discard?all=true"},
	{op: "POST /v1/queues/q/purge"},
	{op: "POST /v1/queues/q/receive?topic=t"},
	{op: "DELETE /v1/queues/q"},

	// Schedules
	{op: "PUT /v1/schedules/s", body: `{"topic":"t","value":1,"every":"1h"}`},
	{op: "PATCH /v1/schedules/s", body: `{"paused":true}`},
	{op: "POST /v1/schedules/s/run"},
	{op: "GET /v1/schedules"},
	{op: "GET /v1/schedules/s"},
	{op: "DELETE /v1/schedules/s"},
	{op: "DELETE /v1/topics/t", waits: announces},

	// Accounts
	{op: "GET /v1/whoami"},
	{op: "POST /v1/accounts/approve", waits: announces},
	{op: "PUT /v1/users/alice", body: `{"password":"battery staple"}`, waits: announces},
	{op: "GET /v1/users"},
	{op: "GET /v1/restore/accounts"},
	{op: "POST /v1/tokens", body: `{"user":"alice"}`, keep: "id", waits: announces},
	{op: "POST /v1/tokens/import", body: `{"user":"alice","secret":"skein_mzxw6ytboi2dkn3q_K5QXG2DJNZTXI33OEBCEGLRAPF","expires":"2030-01-01T00:00:00Z"}`, waits: announces},
	{op: "GET /v1/tokens"},
	{op: "DELETE /v1/tokens/$id", waits: announces},
	{op: "POST /v1/acls", body: `{"acls":[{"principal":"alice","resource":"topic","name":"a","operation":"read"}]}`, waits: announces},
	{op: "GET /v1/acls"},
	{op: "POST /v1/acls/remove", body: `{"acls":[{"principal":"alice","resource":"topic","name":"a","operation":"read"}]}`, waits: announces},
	{op: "PUT /v1/quotas", body: `{"principal":"alice","connections":3}`, waits: announces},
	{op: "GET /v1/quotas"},
	{op: "DELETE /v1/users/alice", waits: announces},

	// Schemas
	{op: "GET /registry"},
	{op: "GET /registry/contexts"},
	{op: "DELETE /registry/contexts/.unused"},
	{op: "GET /registry/exporters"},
	{op: "POST /registry/subjects/a/versions", body: `{"schema":"\"int\"","metadata":{"properties":{"a":"1"}}}`, keep: "id guid"},
	{op: "POST /registry/subjects/b/versions", body: `{"schema":"\"int\"","metadata":{"properties":{"a":"1"}}}`},
	{op: "POST /registry/subjects/a", body: `{"schema":"\"int\"","metadata":{"properties":{"a":"1"}}}`},
	{op: "POST /registry/compatibility/subjects/a/versions", body: `{"schema":"\"long\""}`},
	{op: "POST /registry/compatibility/subjects/a/versions/1", body: `{"schema":"\"long\""}`},
	{op: "GET /registry/schemas"},
	{op: "GET /registry/schemas/types"},
	{op: "GET /registry/schemas/ids/$id"},
	{op: "GET /registry/schemas/ids/$id/schema"},
	{op: "GET /registry/schemas/ids/$id/subjects"},
	{op: "GET /registry/schemas/ids/$id/versions"},
	{op: "GET /registry/schemas/guids/$guid"},
	{op: "GET /registry/schemas/guids/$guid/ids"},
	{op: "GET /registry/subjects"},
	{op: "GET /registry/subjects/a/metadata?key=a&value=1"},
	{op: "GET /registry/subjects/a/versions"},
	{op: "GET /registry/subjects/a/versions/1"},
	{op: "GET /registry/subjects/a/versions/1/schema"},
	{op: "GET /registry/subjects/a/versions/1/referencedby"},
	{op: "PUT /registry/config", body: `{"compatibility":"FULL"}`},
	{op: "GET /registry/config"},
	{op: "DELETE /registry/config"},
	{op: "PUT /registry/config/a", body: `{"compatibility":"FULL"}`},
	{op: "GET /registry/config/a"},
	{op: "DELETE /registry/config/a"},
	{op: "PUT /registry/mode", body: `{"mode":"READWRITE"}`},
	{op: "GET /registry/mode"},
	{op: "DELETE /registry/mode"},
	{op: "PUT /registry/mode/a", body: `{"mode":"READWRITE"}`},
	{op: "GET /registry/mode/a"},
	{op: "DELETE /registry/mode/a"},
	{op: "DELETE /registry/subjects/a/versions/1"},
	{op: "DELETE /registry/subjects/b"},
}

// httpTransactionSteps need the transaction that kafkaSteps leave open.
var httpTransactionSteps = []step{
	{op: "GET /v1/transactions"},
	{op: "GET /v1/transactions/tx"},
	{op: "POST /v1/transactions/tx/abort"},
}

// routesWithoutSteps cannot succeed on this cluster.
var routesWithoutSteps = map[string]string{
	"POST /registry/exporters":                               "is always rejected",
	"POST /v1/cluster/recover":                               "needs lost disks",
	"POST /v1/backups":                                       "needs an archive",
	"POST /v1/backups/adopt":                                 "needs an archive",
	"POST /v1/links/{link}/sync":                             "needs a source cluster",
	"POST /v1/links/{link}/promote":                          "needs a source cluster",
	"POST /v1/links/{link}/failover":                         "needs a source cluster",
	"POST /v1/restore/metadata":                              "needs a backup",
	"POST /v1/restore/topics/{topic}/partitions/{partition}": "needs a backup",
	"POST /v1/restore/topics/{topic}/finish":                 "needs a backup",
}

func TestEveryRouteHasASlowPeerStep(t *testing.T) {
	document, err := openapi3.NewLoader().LoadFromData(api.OpenAPI)
	noError(t, err)
	steps := slices.Concat(httpSteps, httpTransactionSteps)
	parameter := regexp.MustCompile(`{\w+}`)
	for path, item := range document.Paths.Map() {
		for method := range item.Operations() {
			route := method + " " + path
			pattern := regexp.MustCompile("^" + parameter.ReplaceAllString(route, "[^/]+") + `(\?|$)`)
			hasStep := slices.ContainsFunc(steps, func(s step) bool { return pattern.MatchString(s.op) })
			if !hasStep && routesWithoutSteps[route] == "" {
				t.Errorf("%s is missing from httpSteps", route)
			}
		}
	}
}

func (r *slowPeerRun) runHTTP() {
	r.variables["peer"] = fmt.Sprint(r.healthy[1])
	r.run(httpSteps, r.sendHTTP)
}

func (r *slowPeerRun) sendHTTP(request, body string) (string, error) {
	if strings.Contains(request, "/stream") {
		return r.firstEvent(strings.TrimPrefix(request, "GET "))
	}
	server := r.api
	if request == "GET /metrics" {
		server = server.At("http://" + r.cluster.Broker(r.healthy[0]).MetricsAddr)
	}
	if strings.Contains(request, "?consumerId=i") {
		server = server.At(strings.Replace(server.Next(), ":9250", ":9252", 1))
	}
	admin := "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:"+adminPassword))
	response := server.Do(request, body, "Content-Type", "application/json", "Authorization", admin)
	if response.Status/100 != 2 {
		return "", fmt.Errorf("status %d: %s", response.Status, response.Body)
	}
	if id := response.Header.Get("Skein-Poll-Id"); id != "" {
		r.variables["poll"] = id
	}
	return response.Body, nil
}

// firstEvent returns the first record of a stream.
func (r *slowPeerRun) firstEvent(path string) (string, error) {
	response, err := r.cluster.HTTP.Get(r.api.Next() + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), `"value":`) {
			return lines.Text(), nil
		}
	}
	return "", fmt.Errorf("status %d, and no record", response.StatusCode)
}
