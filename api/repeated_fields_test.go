package api_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// repetition is a JSON text that has one field twice.
type repetition struct {
	body, field string
	differs     bool // in the case of the two names
}

// repetitions returns a text for each field of each object and map in s. The texts also have the
// required fields, so that many of them would be valid without the repetition.
func repetitions(s *openapi3.Schema) (all []repetition) {
	for _, variant := range slices.Concat(s.AllOf, s.AnyOf, s.OneOf) {
		all = append(all, repetitions(variant.Value)...)
	}
	if s.Items != nil {
		for _, r := range repetitions(s.Items.Value) {
			r.body = "[" + r.body + "]"
			all = append(all, r)
		}
	}
	isAnyJSON := len(s.Type.Slice()) > 2
	if values := s.AdditionalProperties.Schema; values != nil { // its keys may have to be numbers
		all = append(all, repetition{body: fmt.Sprintf(`{"7":%s,"7":%[1]s}`, sample(values.Value)), field: "7"})
	} else if s.Type.Includes("object") && len(s.Properties) == 0 && !isAnyJSON { // a restore's document has topics
		all = append(all, repetition{body: `{"topics":null,"topics":null}`, field: "topics"})
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		property := s.Properties[name].Value
		twice := func(other string) string {
			return objectWith(s, name, fmt.Sprintf(`%s,%q:%[1]s`, sample(property), other))
		}
		all = append(all, repetition{twice(name), name, false}, repetition{twice(strings.ToUpper(name)), name, true})
		for _, r := range repetitions(property) {
			r.body = objectWith(s, name, r.body)
			all = append(all, r)
		}
	}
	return all
}

// objectWith returns an object with the required fields of s, and with text as the value of the named one.
func objectWith(s *openapi3.Schema, name, text string) string {
	var fields []string
	if name != "" {
		fields = append(fields, fmt.Sprintf("%q:%s", name, text))
	}
	for _, required := range s.Required {
		if required != name {
			fields = append(fields, fmt.Sprintf("%q:%s", required, sample(s.Properties[required].Value)))
		}
	}
	return "{" + strings.Join(fields, ",") + "}"
}

// sample returns a value of the type that s asks for.
func sample(s *openapi3.Schema) string {
	variants := slices.Concat(s.AllOf, s.AnyOf, s.OneOf)
	switch {
	case s.Default != nil:
		text, _ := json.Marshal(s.Default)
		return string(text)
	case len(s.Enum) > 0:
		text, _ := json.Marshal(s.Enum[0])
		return string(text)
	case len(s.Properties) > 0:
		return objectWith(s, "", "")
	case len(variants) > 0:
		return sample(variants[0].Value)
	case s.Format == "date-time":
		return `"2100-01-01T00:00:00Z"`
	case s.Format == "uuid":
		return `"00000000-0000-4000-8000-000000000000"`
	case len(s.Type.Slice()) > 2: // any JSON
		return "null"
	case s.Type.Includes("string"):
		return `"t"`
	case s.Type.Includes("boolean"):
		return "false"
	case s.Type.Includes("array"):
		return "[" + sample(s.Items.Value) + "]"
	case s.Type.Includes("object"):
		return "{}"
	case s.Type == nil:
		return "null"
	}
	return "1"
}

// stockedBroker has something for each kind of request to change.
func stockedBroker(t *testing.T) *nodetest.API {
	cluster := nodetest.StartCluster(t, 1)
	api := cluster.API(t)
	cluster.Broker(0).Create("t", 2)
	api.Want(200, "POST /v1/topic/t/messages?partition=1&split=lines", "1\n2")
	api.Want(201, "PUT /v1/queues/q", `{"topics":["t"]}`)
	api.Want(201, "PUT /v1/schedules/s", `{"topic":"t","value":1,"every":"1d","paused":true}`)
	api.Want(200, "POST /registry/subjects/x/versions", `{"schema":"\"int\""}`)
	api.Want(200, "POST /v1/consumer/register?consumerId=c&group=g&topic=t&from=earliest", "")
	api.Want(200, "POST /v1/consumer/poll?consumerId=c&ack=none", "")
	return api
}

// stateOf describes what stockedBroker has.
func stateOf(api *nodetest.API) map[string]string {
	state := map[string]string{}
	for path := range strings.FieldsSeq(`/v1/topics /v1/topic/t/partitions/0/records /v1/topic/t/partitions/1/records /v1/queues
		/v1/schedules /v1/groups /v1/groups/g /v1/groups/g/config /registry/schemas /registry/config /registry/mode
		/registry/config/x?defaultToGlobal=true /registry/mode/x?defaultToGlobal=true`) {
		state[path] = api.Want(200, "GET "+path, "").Body
	}
	return state
}

func wantRejected(t *testing.T, api *nodetest.API, request, contentType string, r repetition) {
	t.Helper()
	response := api.Do(request, r.body, "Content-Type", contentType)
	status := response.Status
	if strings.Contains(request, "/writes") && status == http.StatusOK { // each write has its own status
		status = nodetest.Decode[[]struct{ Status int }](t, response)[0].Status
	}
	text := strings.ToLower(response.Body)
	isRejected := status == http.StatusBadRequest && strings.Contains(text, "duplicate field")
	if r.differs { // where case matters, the second name is an unknown one
		isRejected = status == http.StatusBadRequest || status == http.StatusUnprocessableEntity
	}
	if !isRejected || !strings.Contains(text, strings.ToLower(r.field)) {
		t.Errorf("%s %s: status %d: %s", request, r.body, response.Status, response.Body)
	}
}

func wantState(t *testing.T, api *nodetest.API, want map[string]string) {
	t.Helper()
	for path, got := range stateOf(api) {
		if got != want[path] {
			t.Errorf("%s has changed from %s to %s", path, want[path], got)
		}
	}
}

// isIgnoredByRegistry reports whether a field in capitals is an unknown one that the registry drops.
func isIgnoredByRegistry(route, field string) bool {
	onlyInResponses := slices.Contains([]string{"subject", "deleted", "aliases"}, field)
	isSchema := strings.Contains(route, "/subjects/")
	return strings.Contains(route, " /registry/config") || (isSchema && onlyInResponses)
}

func TestEveryBodyRejectsARepeatedField(t *testing.T) {
	doc := document(t)
	names := strings.NewReplacer("{topic}", "t", "{queue}", "q", "{group}", "g", "{name}", "s", "{subject}", "x",
		"{version}", "1", "{user}", "u", "{link}", "l")
	queries := map[string]string{"produceEach": "?batches=true", "commit": "?consumerId=c", "nack": "?consumerId=c", "heartbeat": "?consumerId=c"}

	nodetest.Bubble(t, func(t *testing.T) {
		api := stockedBroker(t)
		polar := api.OnPolarStreamsPort()
		before := stateOf(api)
		for route, op := range operations(doc) {
			if op.RequestBody == nil || op.OperationID == "restoreRecords" { // its body is binary
				continue
			}
			contentType := asJSON
			schema := op.RequestBody.Value.Content[asJSON].Schema
			if op.OperationID == "produce" { // a body of type asJSON is a record's value
				contentType = asRecords
				schema = doc.Components.Schemas["RecordInput"]
			}
			cases := repetitions(schema.Value)
			if len(cases) == 0 {
				t.Errorf("%s: found no field to repeat", route)
			}
			request := names.Replace(route) + queries[op.OperationID]
			for _, r := range cases {
				if r.differs && isIgnoredByRegistry(route, r.field) {
					continue
				}
				wantRejected(t, api, request, contentType, r)
				if strings.Contains(route, " /v1/consumer/") {
					wantRejected(t, polar, request, contentType, r)
				}
			}
		}
		wantState(t, api, before)
	})
}

// These bodies, or these parts of them, have no schema in the document.
func TestOtherBodiesRejectARepeatedField(t *testing.T) {
	const produce, restProxy = "POST /v1/topic/t/messages", "application/vnd.kafka.json.v2+json"
	nodetest.Bubble(t, func(t *testing.T) {
		api := stockedBroker(t)
		polar := api.OnPolarStreamsPort()
		before := stateOf(api)
		for _, c := range []struct{ request, contentType, body, field string }{
			{"POST /v1/topics", "", `{"name":"n","config":{"retentionMs":-1,"retentionMs":60000}}`, "config.retentionMs"},
			{"POST /v1/topics", "", `{"name":"n","n\u0061me":"m"}`, "name"},
			{"POST /v1/consumer/poll?consumerId=c", "", `{"ack":"none","ack":"none"}`, "ack"},
			{"POST /v1/consumer/poll?consumerId=c&ack=none", "", `{"maxRecords":1,"max_records":2}`, "maxRecords"},
			{"POST /v1/consumer/goodbye?consumerId=c", "", `{"commit":false,"commit":true}`, "commit"},
			{"POST /v1/consumer/register?consumerId=d&topic=t", "", `{"from":"latest","from":"earliest"}`, "from"},
			{"DELETE /registry/subjects/x", "", `{"dryRun":true,"dryRun":false}`, "dryRun"},
			{"POST /registry/subjects/y/versions", "", `{"schema":"\"int\"","metadata":{"tags":{},"Tags":{}}}`, "tags"},
			{"PUT /registry/config", "", `{"defaultRuleSet":{"domainRules":[],"DomainRules":[]}}`, "domainRules"},
			{"PUT /v1/schedules/s", "", `{"topic":"t","value":1,"every":"1h","headers":{"h":"1","h":"2"}}`, "headers.h"},
			{"POST /v1/transactions?queue=q", "", `{"receipts":["a"],"receipts":["b"]}`, "receipts"},
			{"POST /v1/restore/metadata", "", `{"document":{"groups":[{"offsets":[{"metadata":{"base64":"","Base64":""}}]}]}}`, "base64"},
			{produce, asRecords, `{"value":1,"headers":{"trace":"1","trace":"2"}}`, "trace"},
			{produce, asRecords, `{"value":1,"headers":[{"key":"a","key":"b"}]}`, "key"},
			{produce, asRecords, `{"records":[{"value":1}],"records":[{"value":2}]}`, "records"},
			{produce, asRecords, `{"value":1,"generation":1,"generation":2}`, "generation"},
			{produce, restProxy, `{"records":[{"value":1}],"key_schema_id":1,"key_schema_id":2}`, "key_schema_id"},
		} {
			r := repetition{body: c.body, field: c.field}
			wantRejected(t, api, c.request, cmp.Or(c.contentType, asJSON), r)
			if strings.Contains(c.request, " /v1/consumer/") {
				wantRejected(t, polar, c.request, asJSON, r)
			}
		}
		wantState(t, api, before)
	})
}

func TestRecordValuesMayRepeatAField(t *testing.T) {
	const value = `{"a":1,"a":2}`
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 1)
		cluster.Broker(0).Create("t", 1)
		api := cluster.API(t)
		api.Want(200, "POST /v1/topic/t/messages", value, "Content-Type", asJSON)
		api.Want(200, "POST /v1/topic/t/messages", value, "Content-Type", asLines)
		api.Want(200, "POST /v1/topic/t/messages", `{"value":`+value+`}`, "Content-Type", asRecords)
		api.Want(200, "POST /v1/topic/t/writes?batches=true", `[{"record":{"value":`+value+`}},{"records":[{"value":`+value+`}]}]`)
		api.Want(200, "POST /v1/transactions", `{"topic":"t","value":`+value+`}`)
		api.Want(201, "PUT /v1/schedules/s", `{"topic":"t","every":"1d","value":`+value+`}`)
		api.Want(202, "POST /v1/schedules/s/run", "")
		if records := api.Want(200, "GET /v1/topic/t/partitions/0/records", "").Body; strings.Count(records, value) != 7 {
			t.Errorf("want the value 7 times in %s", records)
		}
	})
}

// A route that ignores a malformed body must not use the fields before the flaw.
func TestIgnoredBodyHasNoEffect(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		polar := stockedBroker(t).OnPolarStreamsPort()
		r := polar.Want(200, "POST /v1/consumer/register?consumerId=d&topic=t", `{"ackMode":"explicit",`)
		if r.Header.Get("Skein-Ack-Mode") != "implicit" || r.Header.Get("Skein-Warning") == "" {
			t.Errorf("got %v", r.Header)
		}
	})
}
