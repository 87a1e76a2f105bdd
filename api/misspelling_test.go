package api_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/skeinmq/skein/api"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// misspellings returns name with two letters swapped, with one dropped, and with one doubled.
func misspellings(name string) []string {
	i := len(name) - 2
	for name[i] == name[i+1] {
		i--
	}
	last := len(name) - 1
	return []string{name[:i] + name[i+1:i+2] + name[i:i+1] + name[i+2:], name[:1] + name[2:], name + name[last:]}
}

// sendParameter sends a request with one parameter, and returns the status and the detail of a rejection.
func sendParameter(t *testing.T, b *nodetest.Broker, route, in, name string) (int, string) {
	t.Helper()
	method, path, _ := strings.Cut(route, " ")
	path = strings.NewReplacer("{partition}", "0", "{ordinal}", "0").Replace(path)
	path = regexp.MustCompile(`{\w+}`).ReplaceAllString(path, "t")
	body := ""
	if strings.HasSuffix(path, "/messages") {
		body = "1"
	}
	req, err := http.NewRequestWithContext(t.Context(), method, b.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if in == openapi3.ParameterInHeader {
		req.Header.Set(name, "1")
	} else {
		req.URL.RawQuery = name + "=1"
	}
	req.Close = true // each request meets the produce fast path first
	resp, err := (&http.Client{Timeout: 20 * time.Second}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusBadRequest {
		return resp.StatusCode, resp.Header.Get("Skein-Warning")
	}
	detail, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(detail)
}

func TestEveryMisspelledParameterIsRejected(t *testing.T) {
	t.Parallel()
	b := startWithRecords(t)
	type use struct{ route, in, name string }
	var uses []use
	paths := document(t).Paths.Map()
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		if strings.HasPrefix(path, "/registry") || strings.HasPrefix(path, "/healthz/") {
			continue // Confluent's API and the probes ignore what they do not know
		}
		for method, op := range paths[path].Operations() {
			for _, p := range slices.Concat(paths[path].Parameters, op.Parameters) {
				if p.Value.In != openapi3.ParameterInPath {
					uses = append(uses, use{method + " " + path, p.Value.In, p.Value.Name})
				}
			}
		}
	}
	if len(uses) < 150 {
		t.Fatalf("found only %d parameters", len(uses))
	}

	for _, u := range uses {
		for _, wrong := range misspellings(u.name) {
			status, detail := sendParameter(t, b, u.route, u.in, wrong)
			_, advice, _ := strings.Cut(detail, "did you mean")
			advice, _, _ = strings.Cut(advice, "?")
			isTooShort := len(u.name) <= 2 // one edit away, it is as near to other names
			if status != http.StatusBadRequest || !strings.Contains(detail, "unknown") || !isTooShort && !strings.Contains(advice, u.name) {
				t.Errorf("%s with %s for %s: %d %s", u.route, wrong, u.name, status, detail)
			}
		}
	}
	if n := b.Count("t"); n != 2 {
		t.Errorf("the topic has %d records, want the first 2", n)
	}
	for path, empty := range map[string]string{"queues": `"queues":[]`, "schedules": `"schedules":[]`, "groups": "[]"} {
		expect(t, b, "GET /v1/"+path, "", empty)
	}

	// The value may be invalid, but the name is known.
	for _, u := range uses {
		status, detail := sendParameter(t, b, u.route, u.in, u.name)
		if strings.Contains(detail, "unknown query parameter") || strings.Contains(detail, "unknown header") || strings.Contains(detail, "takes only") {
			t.Errorf("%s with %s: %d %s", u.route, u.name, status, detail)
		}
	}
}

// Removing one of these from OpenAPI would break the libraries and the CLI of the last release.
func TestParametersOfReleasedConsumersStayDocumented(t *testing.T) {
	routes, err := api.RouteParameters()
	if err != nil {
		t.Fatal(err)
	}
	for route, names := range map[string]string{
		"POST /v1/consumer/register": "consumerId group topic onNewGroup from ackMode idleTimeout",
		"PUT /v1/consumer/register":  "consumerId group topic onNewGroup",
		"POST /v1/consumer/poll":     "consumerId ack ahead wait maxBytes maxRecords pause local decode raw chunks",
		"POST /v1/consumer/goodbye":  "consumerId commit",
	} {
		for name := range strings.FieldsSeq(names) {
			if !slices.Contains(routes.Query[route], name) {
				t.Errorf("%s lacks %s", route, name)
			}
		}
	}
}

func TestOtherSystemsRoutesIgnoreUnknownParameters(t *testing.T) {
	b := startWithRecords(t)
	for _, path := range []string{"/v1/brokers", "/status", "/registry/subjects", "/v3/kafka", "/healthz/live", "/healthz/ready"} {
		expect(t, b, fmt.Sprintf("GET %s?x=1", path), "", "200 OK", "ignored: unknown query parameter")
	}
}

// A log shipper shows no responses, and may drop a batch that gets 400.
func TestOperatorSeesAMisspelledProduceURL(t *testing.T) {
	b := startWithRecords(t)
	expect(t, b, "POST /v1/topic/t/messages?spilt=lines", "1", "400 Bad")
	expect(t, b, "GET /v1/topics/t", "", "a request was rejected", "spilt")
}
