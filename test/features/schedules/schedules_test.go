//go:build integration || cluster

package schedules

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, url string, transport http.RoundTripper) *apiclient.Client {
	t.Helper()
	c, err := apiclient.New(apiclient.Config{Brokers: url, Transport: transport})
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

type broker struct {
	*nodetest.Broker
	cluster *nodetest.Cluster
	t       *testing.T
	api     *apiclient.Client
}

func firstBroker(t *testing.T, c *nodetest.Cluster) broker {
	return broker{c.Broker(0), c, t, connect(t, c.URL(0), c.HTTP.Transport)}
}

func (b broker) put(path, body string) (s topology.Schedule) {
	b.t.Helper()
	b.Do("PUT /v1/schedules/"+path, body, &s)
	return s
}

func (b broker) await(name, what string, ok func(topology.Schedule) bool) (s topology.Schedule) {
	b.t.Helper()
	nodetest.Await(b.t, name+" "+what, func() bool {
		s = topology.Schedule{}
		b.Do("GET /v1/schedules/"+name, "", &s)
		return ok(s)
	})
	return s
}

func hasRun(s topology.Schedule) bool { return !s.LastRun.IsZero() }

func failsWith(text string) func(topology.Schedule) bool {
	return func(s topology.Schedule) bool { return strings.Contains(s.Error, text) }
}

func tickOf(r *client.Record) string { return string(r.Headers[len(r.Headers)-1].Value) }

func TestOneBroker(t *testing.T) { runScenarios(t, 1) }

func TestThreeBrokers(t *testing.T) {
	integration.Simulation(t)
	runScenarios(t, 3)
}

func runScenarios(t *testing.T, size int) {
	for name, test := range map[string]func(broker){
		"records": testRecords, "job id": testJobID, "schema": testSchema, "failures": testFailures, "bad input": testBadInput, "pages": testPages,
		"outcomes": testOutcomes, "skip": testSkipIfUnfinished,
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) { test(firstBroker(t, nodetest.StartCluster(t, size))) })
		})
	}
}

// A tick writes what a transaction would, and the response to a GET can be sent back.
func testRecords(b broker) {
	records := []string{
		`"value":{"a":"<b>"},"key":"k","headers":{"x":"1","y":null}`,
		`"value":"plain","text":true,"key":7`,
		`"value":"quoted","key":""`,
		`"value":null,"key":{"$base64":"/w=="},"headers":[["x","1"],["x",""]]`,
		`"value":{"$base64":"/wA="}`,
		`"value":{"$text":""}`,
		`"value":{"$text":"null"}`,
	}
	for i, fields := range records {
		topic := fmt.Sprint("record-", i)
		b.Create(topic, 1)
		b.Do("POST /v1/transactions", fmt.Sprintf(`{"topic":%q,%s}`, topic, fields), nil)
		var response json.RawMessage
		b.Do("PUT /v1/schedules/"+topic, fmt.Sprintf(`{"topic":%q,%s,"every":"1s"}`, topic, fields), &response)
		b.put(topic, string(response))
	}
	for i, fields := range records {
		topic := fmt.Sprint("record-", i)
		b.await(topic, "runs", hasRun)
		b.Do("DELETE /v1/schedules/"+topic, "", nil)
		stored := b.Stored(topic, 0)
		want, got := stored[0], stored[1]
		last := len(got.Headers) - 1
		sameHeaders := slices.EqualFunc(got.Headers[:last], want.Headers, func(a, b client.Header) bool { return reflect.DeepEqual(a, b) })
		if !sameHeaders || !reflect.DeepEqual([][]byte{got.Key, got.Value}, [][]byte{want.Key, want.Value}) {
			b.t.Errorf("%s: got %+v, want %+v", fields, got, want)
		}
		if _, err := time.Parse(time.RFC3339, tickOf(got)); err != nil || got.Headers[last].Name != topology.HeaderScheduledAt {
			b.t.Errorf("%s: got the headers %q", fields, got.Headers)
		}
	}
}

func testJobID(b broker) {
	b.Create("ids", 1)
	for i := range 30 { // so that some share a batch
		b.put(fmt.Sprint("id-", i), fmt.Sprintf(`{"topic":"ids","value":%d,"every":"1s"}`, i))
	}
	for i := range 30 {
		s := b.await(fmt.Sprint("id-", i), "runs", hasRun)
		b.Do("DELETE /v1/schedules/"+s.Name, "", nil)
		found := slices.ContainsFunc(b.Stored("ids", 0), func(r *client.Record) bool {
			id := fmt.Sprintf("ids:0:%d:%d", r.Offset, r.Timestamp.UnixMilli())
			return id == s.LastJobID && string(r.Value) == string(s.Value) && tickOf(r) == s.LastRun.Format(time.RFC3339)
		})
		if !found {
			b.t.Errorf("no record matches %+v", s)
		}
	}
}

func testSchema(b broker) {
	b.Create("typed", 1)
	b.Do("POST /registry/subjects/typed-value/versions", `{"schema":"\"int\""}`, nil)
	_, _, err := b.api.PutSchedule(b.t.Context(), "typed", apiclient.NewSchedule{Topic: "typed", Value: []byte(`"text"`), Every: "1s"}, apiclient.SchemaChoice{Schema: "latest"})
	if apiclient.StatusOf(err) != 400 || !strings.Contains(err.Error(), "does not match schema") {
		b.t.Errorf("got %v", err)
	}
	b.put("typed?schema=latest", `{"topic":"typed","value":21,"every":"1s"}`)
	b.await("typed", "runs", hasRun)
	if got := b.Stored("typed", 0)[0].Value; string(got) != "\x00\x00\x00\x00\x01\x2a" {
		b.t.Errorf("got %q", got)
	}
}

func testFailures(b broker) {
	b.Create("fragile", 1)
	b.put("large", `{"topic":"fragile","value":"`+strings.Repeat("x", 3000)+`","every":"1s"}`)
	b.put("small", `{"topic":"fragile","value":1,"every":"1s"}`)
	b.Do("PATCH /v1/topics/fragile", `{"config":{"maxRecordBytes":2048}}`, nil)
	failing := b.await("large", "fails", failsWith("2048"))
	b.await("small", "goes on", func(s topology.Schedule) bool { return s.LastRun.After(failing.FailingSince) })
	var n float64
	for _, each := range b.cluster.Running() {
		n += each.Metric(`skein_schedules{state="failing"}`)
	}
	if n != 1 {
		b.t.Errorf("%v schedules count as failing", n)
	}

	b.Do("DELETE /v1/topics/fragile", "", nil)
	b.await("small", "fails", failsWith("unknown topic"))
	b.Create("fragile", 1) // it would conflict if a tick had created the topic
	for _, name := range []string{"small", "large"} {
		b.await(name, "recovers", func(s topology.Schedule) bool { return s.Error == "" && s.FailingSince.IsZero() })
	}
}

func testBadInput(b broker) {
	for body, want := range map[string]string{
		`{"topic":"bad","every":"1s"}`:                                                "topic and value are required",
		`{"topic":"bad","value":1}`:                                                   "set every",
		`{"topic":"bad","value":1,"every":3600}`:                                      "with its unit",
		`{"topic":"bad","value":1,"every":"3600"}`:                                    "with its unit",
		`{"topic":"bad","value":1,"every":"10ms"}`:                                    "from 1s",
		`{"topic":"bad","value":1,"cron":"0 0 30 2 *"}`:                               "never fires",
		`{"topic":"bad","value":1,"cron":"@daily","tz":"UTC"}`:                        `unknown field "tz"`,
		`{"topic":"bad","value":1,"every":"1s","partition":0}`:                        `unknown field "partition"`,
		`{"topic":"bad","value":1,"every":"1s","headers":{"skein-scheduled-at":"x"}}`: "each tick sets",
		`{"topic":"bad","value":1,"every":"1s","headers":{"skein-delay":"soon"}}`:     "skein-delay: invalid duration",
		`{"topic":"bad","value":"` + strings.Repeat("x", 64<<10) + `","every":"1s"}`:  "may have 65536",
		`{"topic":"__topics","value":1,"every":"1s"}`:                                 "reserved",
	} {
		_, err := b.api.Call(b.t.Context(), "PUT", "/v1/schedules/bad", json.RawMessage(body), nil)
		if apiclient.StatusOf(err)/100 != 4 || !strings.Contains(err.Error(), want) {
			b.t.Errorf("%.100s: got %v, want %q", body, err, want)
		}
	}
	if _, err := b.api.Call(b.t.Context(), "GET", "/v1/topics/bad", nil, nil); apiclient.StatusOf(err) != 404 {
		b.t.Errorf("a rejected request has created its topic: %v", err)
	}
}

func testPages(b broker) {
	var want, got []string
	for i := range 25 {
		want = append(want, fmt.Sprintf("page-%02d", i))
		b.put(want[i], `{"topic":"pages","value":1,"cron":"@yearly"}`)
	}
	for after := ""; ; {
		var page topology.ScheduleList
		b.Do("GET /v1/schedules?topic=pages&limit=10&after="+after, "", &page)
		for _, s := range page.Schedules {
			got = append(got, s.Name)
		}
		if after = page.Next; after == "" {
			break
		}
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("got %q", got)
	}
}

func TestBackupAndRestore(t *testing.T) { nodetest.Bubble(t, testBackupAndRestore) }

func testBackupAndRestore(t *testing.T) {
	store := storetest.NewMemory()
	source := firstBroker(t, nodetest.StartClusterWithStore(t, 1, store, "--backup-interval=100ms"))
	source.Create("jobs", 1)
	source.put("running", `{"topic":"jobs","value":1,"every":"1s"}`)
	paused := source.put("paused", `{"topic":"jobs","value":2,"key":"k","cron":"0 3 * * *","timeZone":"Asia/Tokyo","paused":true}`)
	source.await("running", "runs", hasRun)
	since := time.Now()
	nodetest.Await(t, "a cut", func() bool {
		cuts, err := cut.List(t.Context(), store)
		must(t, err)
		newest, _ := cut.Select(cuts, time.Time{})
		return newest.Time.After(since)
	})
	source.Stop()

	target := firstBroker(t, nodetest.StartCluster(t, 1))
	state, err := restore.Inspect(t.Context(), target.api)
	must(t, err)
	plan, err := restore.NewPlan(t.Context(), store, restore.Request{}, state)
	must(t, err)
	run := restore.Run{Plan: plan, Store: store, Client: target.api, Patience: time.Minute, Warn: func(text string) { t.Error(text) }}
	must(t, run.Do(t.Context()))

	restored := time.Now()
	target.await("running", "runs again", func(s topology.Schedule) bool { return s.LastRun.After(restored) })
	target.await("paused", "is restored", func(s topology.Schedule) bool { return reflect.DeepEqual(s, paused) })
	records := target.Stored("jobs", 0)
	for i := 1; i < len(records); i++ {
		if tickOf(records[i]) <= tickOf(records[i-1]) {
			t.Errorf("the tick %s follows %s", tickOf(records[i]), tickOf(records[i-1]))
		}
	}
	if len(records) < 2 || tickOf(records[0]) > since.UTC().Format(time.RFC3339) {
		t.Errorf("got %d records, want some from before and after the restore", len(records))
	}
}
