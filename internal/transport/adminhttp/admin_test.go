package adminhttp_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/metadata/admin"
	"github.com/skeinmq/skein/internal/transport/adminhttp"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestNewChecksItsConfig(t *testing.T) {
	if _, err := admin.New(admin.Config{}); err == nil {
		t.Error("an API over nothing was made")
	}
}

// Each refusal says what was wrong and what is allowed.
func TestRefusals(t *testing.T) {
	long := strings.Repeat("x", 300)
	for _, tc := range []struct {
		name, request, body string
		status              int
		text                string
	}{
		{"no body", "POST /v1/topics", "", 400, "empty; expected a JSON object"},
		{"no JSON", "POST /v1/topics", "name=a", 400, "malformed JSON at byte 2"},
		{"half a body", "POST /v1/topics", `{"name":"a"`, 400, "unexpected end"},
		{"two bodies", "POST /v1/topics", `{"name":"a"}{}`, 400, "after top-level value"},
		{"unknown field", "POST /v1/topics", `{"name":"a","partition":3}`, 400, `unknown field "partition"`},
		{"unknown setting", "POST /v1/topics", `{"name":"a","config":{"ttl":"7d"}}`, 400, `unknown setting "ttl"`},
		{"a number as word", "POST /v1/topics", `{"name":"a","partitions":"six"}`, 400, "partitions: expected a whole number"},
		{"a fraction", "POST /v1/topics", `{"name":"a","partitions":1.5}`, 400, "expected a whole number"},
		{"a list", "POST /v1/topics", `[]`, 400, "the body is a JSON array; expected a JSON object"},
		{"too many partitions", "POST /v1/topics", `{"name":"a","partitions":12289}`, 400, "must be 1 to 12288"},
		{"no partitions", "POST /v1/topics", `{"name":"a","partitions":0}`, 400, "must be 1 to 12288"},
		{"no name", "POST /v1/topics", `{}`, 400, "the name is empty"},
		{"long name", "POST /v1/topics", `{"name":"` + long + `"}`, 400, "must have 1 to 249"},
		{"reserved name", "POST /v1/topics", `{"name":"__skein.a"}`, 400, "reserved"},
		{"large body", "POST /v1/topics", `{"name":"` + strings.Repeat("x", 70<<10) + `"}`, 413, "the limit is 65536"},
		{"other partitions", "POST /v1/topics", `{"name":"orders","partitions":6}`, 409, "exists with 3 partitions, not 6"},
		{"unknown topic", "GET /v1/topics/nothing", "", 404, `unknown topic: "nothing"`},
		{"dots", "GET /v1/topics/..", "", 400, `".." is not allowed`},
		{"slash in a name", "GET /v1/topics/a%2Fb", "", 400, "outside A-Z a-z 0-9"},
		{"patch of nothing", "PATCH /v1/topics/orders", "{}", 400, `missing field "config"`},
		{"patch of the name", "PATCH /v1/topics/orders", `{"name":"b"}`, 400, `unknown field "name"`},
		{"patch to a word", "PATCH /v1/topics/orders", `{"config":{"retentionMs":"long"}}`, 400, `config.retentionMs: invalid duration "long"`},
		{"patch of an unknown setting", "PATCH /v1/topics/orders", `{"config":{"ttl":1}}`, 400, `unknown setting "ttl"; expected`},
		{"patch to what cannot be", "PATCH /v1/topics/orders", `{"config":{"retentionMs":0}}`, 400, "must be -1 (unlimited) or 1 to"},
		{"patch of an unknown topic", "PATCH /v1/topics/nothing", `{"config":{}}`, 404, "unknown topic"},
		{"patch of the log of topics", "PATCH /v1/topics/__topics", `{"config":{}}`, 400, "reserved"},
		{"delete an unknown topic", "DELETE /v1/topics/nothing", "", 404, "unknown topic"},
		{"delete the log of topics", "DELETE /v1/topics/__topics", "", 400, "reserved"},
		{"unknown group", "GET /v1/groups/nothing", "", 404, `unknown group: "nothing"`},
		{"group that is no name", "GET /v1/groups/a%01b", "", 400, "control character U+0001"},
		{"long group", "GET /v1/groups/" + strings.Repeat("x", 1<<15), "", 400, "must be 1 to 32767"},
		{"group that is not UTF-8", "DELETE /v1/groups/%ff", "", 400, "not valid UTF-8"},
		{"seek of a partition in words", "POST /v1/groups/billing/seek", `{"topic":"orders","to":"latest","partition":"all"}`, 400, "partition is a JSON string; expected a whole number"},
		{"seek of an unknown group", "POST /v1/groups/nothing/seek", `{"topic":"orders","to":"latest"}`, 404, "unknown group"},
		{"seek while members live", "POST /v1/groups/billing/seek", `{"topic":"orders","to":"latest"}`, 409, "live members"},
		{"delete while members live", "DELETE /v1/groups/billing", "", 409, "live members"},
		{"unknown path", "GET /v1/nothing", "", 404, "404 page not found"},
		{"wrong method", "PUT /v1/topics", "{}", 405, "allowed methods: GET, HEAD, OPTIONS, POST"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w, v := call(t, newWorld().router(t), tc.request, tc.body)
			detail, _ := v["detail"].(string)
			if w.Code != tc.status || !strings.Contains(detail, tc.text) {
				t.Errorf("%d %q, want %d with %q", w.Code, detail, tc.status, tc.text)
			}
			if got := w.Header().Get("Content-Type"); got != "application/problem+json" {
				t.Errorf("Content-Type %q", got)
			}
		})
	}
}

// What the catalogue says becomes the statuses of docs/internals/producing.md.
func TestOutcomesOfChanges(t *testing.T) {
	for status, err := range map[int]error{421: topology.ErrNotLeader, 503: topology.ErrUnavailable, 504: topology.ErrOutcomeUnknown, 507: topology.ErrDiskFull, 500: errors.New("secret")} {
		w := newWorld()
		w.err = fmt.Errorf("write topic: %w", err)
		for _, request := range []string{"POST /v1/topics", "PATCH /v1/topics/orders", "DELETE /v1/topics/orders"} {
			rec, v := call(t, w.router(t), request, `{"config":{}}`)
			if strings.HasPrefix(request, "POST") {
				rec, v = call(t, w.router(t), request, `{"name":"b"}`)
			}
			if rec.Code != status || strings.Contains(v["detail"].(string), "secret") {
				t.Errorf("%s with %v: %d %v", request, err, rec.Code, v)
			}
		}
	}
}

func TestTopics(t *testing.T) {
	w := newWorld()
	r := w.router(t)

	rec, v := call(t, r, "GET /v1/topics", "")
	list := v["topics"].([]any)
	if rec.Code != 200 || len(list) != 1 || list[0].(map[string]any)["name"] != "orders" {
		t.Errorf("list: %d %v", rec.Code, v)
	}

	rec, v = call(t, r, "POST /v1/topics", `{"name":"new","partitions":6,"config":{"retentionBytes":-1,"segmentMs":60000}}`)
	if rec.Code != 201 || rec.Header().Get("Location") != "/v1/topics/new" || v["partitions"] != 6.0 {
		t.Errorf("create: %d %v %v", rec.Code, rec.Header(), v)
	}
	if cfg := v["config"].(map[string]any); len(cfg) != 2 || cfg["segmentMs"] != 60000.0 {
		t.Errorf("config %v", cfg)
	}
	if cfg := v["effectiveConfig"].(map[string]any); len(cfg) != 5 || cfg["retentionMs"] != 604800000.0 || cfg["segmentMs"] != 60000.0 {
		t.Errorf("effective config %v", cfg)
	}
	if rec, _ = call(t, r, "POST /v1/topics", `{"name":"new"}`); rec.Code != 200 || rec.Header().Get("Location") != "" {
		t.Errorf("create again (T2): %d", rec.Code)
	}

	rec, v = call(t, r, "PATCH /v1/topics/orders", `{"config":{"retentionMs":null,"maxRecordBytes":9}}`)
	if cfg := v["config"].(map[string]any); rec.Code != 200 || len(cfg) != 1 || cfg["maxRecordBytes"] != 9.0 {
		t.Errorf("patch: %d %v", rec.Code, v)
	}
	if w.patch.RetentionBytes.Set || !w.patch.RetentionMS.Set {
		t.Errorf("patch %+v", w.patch)
	}

	if rec, _ = call(t, r, "DELETE /v1/topics/new", ""); rec.Code != 204 || rec.Body.Len() != 0 {
		t.Errorf("delete: %d %q", rec.Code, rec.Body)
	}
	if rec, _ = call(t, r, "GET /v1/topics/new", ""); rec.Code != 404 {
		t.Errorf("deleted: %d", rec.Code)
	}
	for range 2 {
		if rec, v = call(t, r, "PUT /v1/topics/used", ""); rec.Code != 200 || v["logs"] == nil {
			t.Errorf("first use: %d %v", rec.Code, v)
		}
	}
	if rec, v = call(t, r, "PUT /v1/topics/unmade", `{"partitions":3}`); rec.Code != 400 || !strings.Contains(fmt.Sprint(v["detail"]), "POST /v1/topics") {
		t.Errorf("first use with settings: %d %v", rec.Code, v)
	}
	if rec, _ = call(t, r, "GET /v1/topics/unmade", ""); rec.Code != 404 {
		t.Errorf("it was refused, and there is a topic: %d", rec.Code)
	}
	if rec, _ = call(t, r, "GET /v1/topics/__topics", ""); rec.Code != 200 {
		t.Errorf("the log of topics: %d", rec.Code)
	}
}

// T2: a topic that is not known here is unknown when whoever knows says so, and not while nobody does.
func TestDescribeTopicAsks(t *testing.T) {
	w := newWorld()
	for err, want := range map[error]int{nil: 404, topology.ErrUnavailable: 503} {
		w.asked = err
		if rec, _ := call(t, w.router(t), "GET /v1/topics/elsewhere", ""); rec.Code != want {
			t.Errorf("%v: %d, want %d", err, rec.Code, want)
		}
	}
}

func TestDescribeTopic(t *testing.T) {
	w := newWorld()
	rec, v := call(t, w.router(t), "GET /v1/topics/orders", "")
	logs := v["logs"].([]any)
	if rec.Code != 200 || len(logs) != 3 {
		t.Fatalf("%d %v", rec.Code, v)
	}
	b, err := json.Marshal(logs[1])
	if err != nil {
		t.Fatal(err)
	}
	want := `{"bytes":1234,"damaged":[{"from":3,"to":5}],"end":10,"generation":7,"highWatermark":9,"leader":0,"newest":"2026-01-02T03:04:05Z",` +
		`"oldest":"2026-01-02T03:04:05Z","partition":1,"segments":2,"start":2,"token":"-3074457345618259968"}`
	if string(b) != want {
		t.Errorf("log\n%s, want\n%s", b, want)
	}
	if l := logs[0].(map[string]any); l["end"] != 0.0 || l["oldest"] != nil || l["damaged"] != nil {
		t.Errorf("a log never written: %v", l)
	}
	w.leads = topology.ErrNotLeader
	_, v = call(t, w.router(t), "GET /v1/topics/orders", "")
	if l := v["logs"].([]any)[0].(map[string]any); l["leader"] != nil || l["generation"] != nil {
		t.Errorf("a log without a leader: %v", l)
	}
}

func TestGroups(t *testing.T) {
	w := newWorld()
	r := w.router(t)
	rec, v := call(t, r, "GET /v1/groups", "")
	if g := v["groups"].([]any)[0].(map[string]any); rec.Code != 200 || g["name"] != "billing" || g["lag"] != 6.0 {
		t.Errorf("list: %d %v", rec.Code, v)
	}
	rec, v = call(t, r, "GET /v1/groups/billing", "")
	if rec.Code != 200 || v["partitions"].([]any)[0].(map[string]any)["token"] != "-9223372036854775808" {
		t.Errorf("describe: %d %v", rec.Code, v)
	}
	rec, v = call(t, r, "POST /v1/groups/billing/seek", `{"topic":"orders","to":"time","time":"2026-01-01T00:00:00Z","partition":1,"force":true}`)
	if rec.Code != 200 || len(v["positions"].([]any)) != 2 || w.seek.Time == "" || *w.seek.Partition != 1 {
		t.Errorf("seek: %d %v, asked for %+v", rec.Code, v, w.seek)
	}
	if to := v["positions"].([]any)[1].(map[string]any); to["from"] != nil || to["to"] != 2.0 {
		t.Errorf("position %v", to)
	}
	w.groups["old one/2"] = topology.GroupDetail{Name: "old one/2"}
	rec, v = call(t, r, "GET /v1/groups/old%20one%2F2", "")
	if rec.Code != 200 || len(v["members"].([]any)) != 0 || len(v["partitions"].([]any)) != 0 {
		t.Errorf("an empty group: %d %v", rec.Code, v)
	}
	if rec, _ = call(t, r, "DELETE /v1/groups/old%20one%2F2", ""); rec.Code != 204 {
		t.Errorf("delete: %d", rec.Code)
	}
	w.groups = nil
	if rec, _ = call(t, r, "GET /v1/groups", ""); rec.Body.String() != "{\"groups\":[]}\n" {
		t.Errorf("no groups: %s", rec.Body)
	}
}

func TestGroupSettings(t *testing.T) {
	w := newWorld()
	r := w.router(t)
	rec, v := call(t, r, "GET /v1/groups/billing/config", "")
	if rec.Code != 200 || v["maxDeliveries"] != 5.0 || v["retryDelay"] != "1s" || v["retryDelayMax"] != "5m" || v["deadLetterTopic"] != "dlq.billing" {
		t.Errorf("defaults: %d %v", rec.Code, v)
	}
	rec, v = call(t, r, "PATCH /v1/groups/billing/config", `{"maxDeliveries":0,"retryDelay":"1h30m"}`)
	if rec.Code != 200 || v["maxDeliveries"] != 0.0 || v["retryDelay"] != "1h30m" {
		t.Errorf("patch: %d %v", rec.Code, v)
	}
	rec, v = call(t, r, "PATCH /v1/groups/billing/config", `{"maxDeliveries":null}`)
	if rec.Code != 200 || v["maxDeliveries"] != 5.0 || v["retryDelay"] != "1h30m" {
		t.Errorf("back to the default: %d %v", rec.Code, v)
	}
	for _, body := range []string{``, `[]`, `{"deliveries":1}`, `{"retryDelay":5}`, `{"retryDelay":"soon"}`, `{"maxDeliveries":"5"}`} {
		if rec, v := call(t, r, "PATCH /v1/groups/billing/config", body); rec.Code != 400 {
			t.Errorf("patch %s: %d %v", body, rec.Code, v)
		}
	}
	for body, want := range map[string]int{
		`{"topic":"orders","partition":1,"offset":3}`: 204, `{"topic":"orders","partition":1,"offset":12}`: 410, `{"topic":"orders","other":1}`: 400,
		`{"topic":"orders","offset":3}`: 400, `{"topic":"orders","partition":1}`: 400,
	} {
		if rec, v := call(t, r, "POST /v1/groups/billing/redeliver", body); rec.Code != want {
			t.Errorf("redeliver %s: %d %v", body, rec.Code, v)
		}
	}
	if len(w.redelivered) != 1 || w.redelivered[0].Offset != 3 {
		t.Errorf("sent back: %v", w.redelivered)
	}
	if rec, _ := call(t, r, "POST /v1/groups/nobody/redeliver", `{"topic":"orders","partition":1,"offset":3}`); rec.Code != 404 {
		t.Errorf("redeliver to nobody: %d", rec.Code)
	}
}

func TestCluster(t *testing.T) {
	w := newWorld()
	w.full = true
	rec, v := call(t, w.router(t), "GET /v1/cluster", "")
	if rec.Code != 200 || v["clusterId"] != "22222222-2222-4222-8222-222222222222" || v["size"] != 1.0 || v["epoch"] != 1.0 {
		t.Errorf("%d %v", rec.Code, v)
	}
	b, _ := json.Marshal(v["brokers"])
	want := `[{"disk":"33333333-3333-4333-8333-333333333333","host":"127.0.0.1","ordinal":0,` +
		`"ports":{"client":9250,"consumer":9252,"metrics":9253,"producer":9251,"producerBinary":9254},"ready":true,"reasons":[],` +
		`"repair":{"availableBytes":0,"bytesPerSecond":0,"copiedBytes":0,"missingBytes":0,"missingRecords":0,"rateLimit":33554432,"secondsLeft":0},` +
		`"run":"44444444-4444-4444-8444-444444444444","started":"2026-01-02T03:04:05Z",` +
		`"troubles":[{"do":"Free space: enlarge the disk, lower retention or delete a topic. The broker resumes by itself.","fails":"writes",` +
		`"what":"its disk is full: writes to the ranges that it leads get 507, and it has stopped replicating"}],` +
		`"usage":{"diskBytes":1000,"freeBytes":500,"producedBytes":0,"producedRecords":0,"storedBytes":4321},"version":"v0.1.0"}]`
	if string(b) != want {
		t.Errorf("brokers\n%s, want\n%s", b, want)
	}
	b, _ = json.Marshal(v["storage"])
	if want := `{"bytes":4321,"dir":"/data","flush":"always","free":500,"full":true,"reserve":100,"total":1000}`; string(b) != want {
		t.Errorf("storage %s", b)
	}
	if g := v["generations"].([]any)[0].(map[string]any); g["version"] != 7.0 || g["start"] != "-9223372036854775808" {
		t.Errorf("generation %v", g)
	}
}

// Each range is told by the broker that knows it best: the one with the latest generation, its leader before others.
func TestRanges(t *testing.T) {
	w := newWorld()
	led := func(version topology.Version, leader topology.Ordinal, lag int64) topology.RangeStatus {
		return topology.RangeStatus{
			Generation: topology.Generation{Version: version, Leader: leader, Followers: []topology.Ordinal{}, Parents: []topology.GenerationID{}},
			State:      topology.RangeOpen, Replicas: []topology.ReplicaStatus{{Ordinal: leader, Role: "leader", LagRecords: lag}},
		}
	}
	for name, tc := range map[string]struct {
		own, other topology.RangeStatus
		version    float64
		lag        float64
	}{
		"the other leads":              {led(7, 1, 0), led(7, 1, 5), 7, 5},
		"this one leads":               {led(7, 0, 3), led(7, 0, 5), 7, 3},
		"the other knows a later one":  {led(7, 0, 3), led(8, 1, 5), 8, 5},
		"the other knows an older one": {led(8, 0, 3), led(7, 1, 5), 8, 3},
		"a third one leads":            {led(8, 2, 3), led(8, 2, 5), 8, 3},
	} {
		_, v := call(t, w.router(t, func(c *config) {
			members, err := discovery.NewStatic(0, []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"})
			if err != nil {
				t.Fatal(err)
			}
			c.Members = members
			c.Ranges = func() []topology.RangeStatus { return []topology.RangeStatus{tc.own} }
			c.Others = func(context.Context) []topology.BrokerStatus {
				return []topology.BrokerStatus{{Ordinal: 1, Ready: true, Reasons: []string{}, Ranges: []topology.RangeStatus{tc.other}}}
			}
		}), "GET /v1/cluster", "")
		r := v["ranges"].([]any)[0].(map[string]any)
		if got := r["generation"].(map[string]any)["version"]; got != tc.version {
			t.Errorf("%s: version %v", name, got)
		}
		if got := r["replicas"].([]any)[0].(map[string]any)["lagRecords"]; got != tc.lag {
			t.Errorf("%s: lag %v", name, got)
		}
		if b := v["brokers"].([]any); b[1].(map[string]any)["ready"] != true || b[2].(map[string]any)["ready"] != false {
			t.Errorf("%s: brokers %v", name, b)
		}
	}
}

// listed is a source of one list after the other.
type listed [][]string

func (l listed) Run(_ context.Context, set func(discovery.Cluster)) {
	for i, hosts := range l {
		set(discovery.Cluster{Epoch: int64(i + 1), Hosts: hosts})
	}
}

func (l listed) Ask(context.Context) (discovery.Cluster, error) {
	return discovery.Cluster{Epoch: int64(len(l)), Hosts: l[len(l)-1]}, nil
}

// Brokers that are not listed any more are shown as long as they answer (O10).
func TestDecommissioningBrokersAreShown(t *testing.T) {
	members, err := discovery.NewMembers(discovery.MembersConfig{Self: 0, Source: listed{{"a", "b", "c", "d"}, {"a", "b"}}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := members.Run(ctx); err != nil {
		t.Fatal(err)
	}
	_, v := call(t, newWorld().router(t, func(c *config) {
		c.Members = members
		c.Others = func(context.Context) []topology.BrokerStatus {
			return []topology.BrokerStatus{{Ordinal: 3, Reasons: []string{"it waits"}}, {Ordinal: 9}}
		}
	}), "GET /v1/cluster", "")
	text := ""
	for _, b := range v["brokers"].([]any) {
		b := b.(map[string]any)
		text += fmt.Sprintf("%v at %v, leaving %v; ", b["ordinal"], b["host"], b["leaving"])
	}
	if want := "0 at a, leaving <nil>; 1 at b, leaving <nil>; 3 at d, leaving true; "; text != want {
		t.Errorf("got  %s\nwant %s", text, want)
	}
}

func TestGenerations(t *testing.T) {
	r := newWorld().router(t)
	for query, status := range map[string]int{
		"": 200, "?token=-17": 200, "?key=a": 200, "?token=a": 400, "?token=1&key=a": 400, "?key=%01": 400, "?token=9223372036854775808": 400,
	} {
		w := httptest.NewRecorder()
		r.ServeHTTP(w, httptest.NewRequest("GET", "/v1/generations"+query, nil))
		var list []topology.Generation
		if w.Code != status || status == 200 && (json.Unmarshal(w.Body.Bytes(), &list) != nil || len(list) != 1) {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		}
	}
}

func TestHealth(t *testing.T) {
	w := newWorld()
	r := w.router(t)
	if rec, _ := call(t, r, "GET /healthz/live", ""); rec.Code != 200 {
		t.Errorf("live: %d", rec.Code)
	}
	if rec, _ := call(t, r, "GET /healthz/ready", ""); rec.Code != 200 || rec.Body.String() != "{\"ready\":true,\"reasons\":[]}\n" {
		t.Errorf("ready: %d %s", rec.Code, rec.Body)
	}
	w.leads, w.broken = topology.ErrNotLeader, errors.New("log 7 is being checked")
	rec, _ := call(t, r, "GET /healthz/ready", "")
	if want := "{\"ready\":false,\"reasons\":[\"generation: leader not found\",\"disk: log 7 is being checked\"]}\n"; rec.Code != 503 || rec.Body.String() != want {
		t.Errorf("not ready: %d %s", rec.Code, rec.Body)
	}
	if rec.Header().Get("Retry-After") != "1" {
		t.Errorf("headers %v", rec.Header())
	}
	if rec, _ := call(t, r, "GET /healthz/live", ""); rec.Code != 200 {
		t.Errorf("live while not ready: %d", rec.Code)
	}
}

// The texts of docs/internals/wire.md, 2.2, 3.2 and 5.5.
func TestStatus(t *testing.T) {
	known := false
	for _, tc := range []struct {
		h      http.Handler
		status int
		body   string
	}{
		{adminhttp.Status(adminhttp.StatusClient, 9250, nil), 200, "Client discovery server listening on 9250\n"},
		{adminhttp.Status(adminhttp.StatusProducer, 9251, nil), 200, "Producer server listening on 9251\n"},
		{adminhttp.Status(adminhttp.StatusConsumer, 9252, nil), 200, "Consumer server listening on 9252\n"},
		{adminhttp.Status(adminhttp.StatusClient, 9250, func() bool { return known }), 503, "Broker is unavailable to handle producer/consumer requests"},
	} {
		w := httptest.NewRecorder()
		tc.h.ServeHTTP(w, httptest.NewRequest("GET", "/status", nil))
		if w.Code != tc.status || w.Body.String() != tc.body || (w.Code == 503) != (w.Header().Get("Retry-After") == "1") {
			t.Errorf("%d %q %v, want %d %q", w.Code, w.Body, w.Header(), tc.status, tc.body)
		}
	}
}

func metricsRouter(t *testing.T, change func(*config)) *httpd.Router {
	a := newWorld().api(t, change)
	r := httpd.NewRouter()
	a.RegisterMetrics(r)
	return r
}

func TestMetricsAndProfiles(t *testing.T) {
	reg := prometheus.NewRegistry()
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skein_test"}, func() float64 { return 5 }))
	r := metricsRouter(t, func(c *config) { c.Gatherer = reg; c.Pprof = true })
	for request, want := range map[string]string{
		"GET /metrics":                     "skein_test 5",
		"GET /healthz/live":                "ok",
		"GET /debug/pprof/":                "goroutine",
		"GET /debug/pprof/heap":            "",
		"GET /debug/pprof/symbol":          "num_symbols",
		"GET /debug/pprof/cmdline":         "adminhttp.test",
		"GET /debug/pprof/trace?seconds=0": "",
	} {
		if rec, _ := call(t, r, request, ""); rec.Code != 200 || !strings.Contains(rec.Body.String(), want) {
			t.Errorf("%s: %d %.200q", request, rec.Code, rec.Body)
		}
	}
	if rec, _ := call(t, r, "GET /debug/pprof", ""); rec.Code != 302 || rec.Header().Get("Location") != "/debug/pprof/" {
		t.Errorf("the page without a slash: %d %v", rec.Code, rec.Header())
	}
	if rec, _ := call(t, r, "GET /debug/pprof/nothing", ""); rec.Code != 404 {
		t.Errorf("no profile: %d", rec.Code)
	}
	closed := metricsRouter(t, func(*config) {})
	for _, request := range []string{"GET /debug/pprof", "GET /debug/pprof/heap"} {
		if rec, _ := call(t, closed, request, ""); rec.Code != 404 {
			t.Errorf("%s without the setting: %d", request, rec.Code)
		}
	}
	if rec, _ := call(t, closed, "GET /metrics", ""); rec.Code != 200 {
		t.Errorf("metrics of nothing: %d", rec.Code)
	}
}

func TestOpenAPI(t *testing.T) {
	rec, _ := call(t, newWorld().router(t), "GET /v1/openapi.yaml", "")
	if rec.Code != 200 || rec.Header().Get("Content-Type") != "application/yaml" || !strings.HasPrefix(rec.Body.String(), "openapi: 3.1") {
		t.Errorf("%d %v %q", rec.Code, rec.Header(), rec.Body)
	}
	without := newWorld().router(t, func(c *config) { c.OpenAPI = nil })
	if rec, _ := call(t, without, "GET /v1/openapi.yaml", ""); rec.Code != 404 {
		t.Errorf("without a document: %d", rec.Code)
	}
}

// A broker that holds no copy of a partition shows where its leader says that it begins and ends; it asks only then.
func TestTopicsAreShownWhereNothingIsHeld(t *testing.T) {
	w := newWorld()
	asked := 0
	r := w.router(t, func(c *config) {
		c.Ends = func(context.Context, topology.Topic) map[topology.Partition]committed.Report {
			asked++
			return map[topology.Partition]committed.Report{
				0: {Bounds: committed.Plain(data.LogInfo{Start: 3, HighWatermark: 8})}, 1: {Bounds: committed.Plain(data.LogInfo{HighWatermark: 4})},
			}
		}
	})
	ends := func() string {
		t.Helper()
		_, got := call(t, r, "GET /v1/topics/"+topicA.Name, "")
		var list []string
		for _, l := range got["logs"].([]any)[:2] {
			l := l.(map[string]any)
			list = append(list, fmt.Sprint(l["start"], l["end"], l["highWatermark"]))
		}
		return strings.Join(list, ", ")
	}
	if got := ends(); got != "0 0 0, 2 10 9" || asked != 0 {
		t.Errorf("the leader shows %s, and asked others %d times", got, asked)
	}
	w.leader = 2
	if got := ends(); got != "3 8 8, 2 10 9" || asked != 1 {
		t.Errorf("one that holds no copy shows %s, and asked others %d times", got, asked)
	}
}

// No leader reports its ends to this broker.
func TestCompactedTopicWithUnknownEndsCannotGrow(t *testing.T) {
	r := newWorld().router(t)
	call(t, r, "POST /v1/topics", `{"name":"table","partitions":1,"config":{"cleanupPolicy":"compact"}}`)
	if rec, v := call(t, r, "PATCH /v1/topics/table", `{"partitions":2}`); rec.Code != 503 {
		t.Errorf("status %d, want 503: %v", rec.Code, v)
	}
}
