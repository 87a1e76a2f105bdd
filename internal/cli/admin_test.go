//go:build integration

package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestTopics(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	golden(t, "topics-create", mustRun(t, b, "", "topics", "create", "events", "audit", "--partitions", "6", "--retention", "3d", "--retention-bytes", "10GiB")+
		mustRun(t, b, "", "topics", "create", "events"))
	golden(t, "topics-list", mask(mustRun(t, b, "", "topics", "list")))
	golden(t, "topics-describe", mask(mustRun(t, b, "", "topics", "describe", "orders", "events")))
	golden(t, "topics-config", mustRun(t, b, "", "topics", "config", "events", "--retention", "none", "--segment-age", "12h", "--retention-bytes", "default"))
	golden(t, "topics-config-json", mustRun(t, b, "", "topics", "config", "events", "--json"))
	golden(t, "topics-delete", mustRun(t, b, "", "topics", "delete", "events", "audit", "--yes")+mustRun(t, b, "", "topics", "rm", "events", "--if-exists"))

	var listed struct{ Topics []struct{ Name string } }
	if err := json.Unmarshal([]byte(mustRun(t, b, "", "topics", "ls", "--json")), &listed); err != nil || len(listed.Topics) != 1 || listed.Topics[0].Name != "orders" {
		t.Errorf("topics list --json: %v %v", listed, err)
	}
	var described struct{ Logs []struct{ HighWatermark int } }
	if err := json.Unmarshal([]byte(mustRun(t, b, "", "topics", "describe", "orders", "--json")), &described); err != nil || len(described.Logs) != 3 || described.Logs[2].HighWatermark != 4 {
		t.Errorf("topics describe --json: %v %v", described, err)
	}
}

func TestTopicErrors(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	for name, c := range map[string]struct {
		args []string
		code int
		want string
	}{
		"describe an unknown one":   {[]string{"topics", "describe", "nope"}, 1, "See 'broker topics list'"},
		"delete an unknown one":     {[]string{"topics", "delete", "nope"}, 1, `unknown topic: "nope"`},
		"create with others":        {[]string{"topics", "create", "orders", "--partitions", "6"}, 1, "change settings with 'broker topics config orders'"},
		"a wrong partition count":   {[]string{"topics", "create", "x", "--partitions", "12289"}, 2, "must be 1 to 12288"},
		"a wrong name":              {[]string{"topics", "create", ".."}, 2, "is not allowed as a name"},
		"a wrong retention":         {[]string{"topics", "config", "orders", "--retention", "long"}, 2, "--retention: invalid duration \"long\""},
		"a limit that cannot go":    {[]string{"topics", "config", "orders", "--segment-bytes", "none"}, 2, "cannot be unlimited"},
		"a size of nothing":         {[]string{"topics", "config", "orders", "--segment-bytes", "0"}, 2, "must be greater than 0"},
		"an unknown command":        {[]string{"topics", "lst"}, 2, `unknown command "lst" for "broker topics"; did you mean "list"?`},
		"an unknown command at all": {[]string{"topic", "zzz"}, 2, `unknown command "zzz"`},
		"arguments too many":        {[]string{"topics", "list", "x"}, 2, "See 'broker topics list --help'."},
	} {
		t.Run(name, func(t *testing.T) {
			r := run(t, b, "", c.args...)
			if r.code != c.code || !strings.Contains(r.err, c.want) {
				t.Errorf("exit code %d, stderr %q, want %d and %q", r.code, r.err, c.code, c.want)
			}
		})
	}
}

const topicsFile = `
topics:
  - name: orders
    config: {retention: 2d, retentionBytes: none}
  - name: events
    partitions: 6
    config:
      retentionMs: 3600000
      segmentAge: 12h
      maxRecordBytes: default
  - name: plain
`

func TestTopicsApply(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	file := filepath.Join(t.TempDir(), "topics.yaml")
	if err := os.WriteFile(file, []byte(topicsFile), 0o644); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	out.WriteString("$ --dry-run\n" + mustRun(t, b, "", "topics", "apply", "-f", file, "--dry-run"))
	out.WriteString("$ first\n" + mustRun(t, b, "", "topics", "apply", "-f", file, "--yes"))
	out.WriteString("$ again\n" + mustRun(t, b, topicsFile, "topics", "apply", "-f", "-"))
	out.WriteString("$ json\n" + mustRun(t, b, `{"topics":[{"name":"events","config":{"segmentAge":"default"}}]}`, "topics", "apply", "-f", "-", "--json"))
	golden(t, "topics-apply", out.String())
}

func TestTopicsApplyRefuses(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	for name, c := range map[string]struct{ file, want string }{
		"nothing":            {"", "topics file is empty"},
		"no topics":          {"[1, 2]", "stdin:1: expected a mapping"},
		"an unknown field":   {"topics: [{name: a, replicas: 3}]", `stdin:1: unknown key "replicas"; expected one of name, partitions, config`},
		"an unknown setting": {"topics: [{name: a, config: {cleanup: compact}}]", "stdin:1: cleanup: unknown setting; expected one of cleanupPolicy"},
		"a wrong value":      {"topics: [{name: a, config: {retention: long}}]", "stdin:1: retention"},
		"a list for a value": {"topics: [{name: a, config: {retention: [1]}}]", "must be a single value"},
		"a setting twice":    {"topics: [{name: a, config: {retention: 1d, retentionMs: 5}}]", "retentionMs: set twice"},
		"a topic twice":      {"topics: [{name: a}, {name: a}]", "topic a is defined twice"},
		"a wrong name":       {"topics: [{name: a/b}]", "stdin:1: name: invalid topic"},
		"no name":            {"topics: [{partitions: 3}]", "name is required"},
		"a partition count":  {"topics: [{name: a, partitions: 12289}]", "must be 1 to"},
	} {
		t.Run(name, func(t *testing.T) {
			r := run(t, b, c.file, "topics", "apply", "-f", "-")
			if r.code != 1 || !strings.Contains(r.err, c.want) {
				t.Errorf("exit code %d, stderr %q, want 1 and %q", r.code, r.err, c.want)
			}
		})
	}
	if r := run(t, b, "", "topics", "apply"); r.code != 2 || !strings.Contains(r.err, "--file is required") {
		t.Errorf("without a file: exit code %d, %q", r.code, r.err)
	}
}

// partitionOf returns the partition of a key in a new topic with three partitions.
func partitionOf(key string) int {
	t := topology.Topic{Partitions: 3, Config: topology.TopicConfig{Partitioner: new(topology.PartitionerMurmur2)}}
	return int(t.PartitionOfKey([]byte(key)))
}

// addDeadLetter appends a dead letter, whose original record need not exist.
func addDeadLetter(b *nodetest.Proxy, group, topic string, partition, offset int, key, value string) {
	r := client.Record{Value: []byte(value), Headers: []client.Header{{Name: "app", Value: []byte("shop")}}}
	for name, v := range map[string]any{
		"group": group, "topic": topic, "partition": partition, "offset": offset, "deliveries": 5, "reason": "no such\naccount",
	} {
		r.Headers = append(r.Headers, client.Header{Name: "skein-dlq-" + name, Value: fmt.Append(nil, v)})
	}
	to := 0
	if key != "" {
		r.Key, to = []byte(key), partitionOf(key)
	}
	b.Create("dlq."+group, 3)
	b.Add("dlq."+group, to, r)
}

// Dead letters are listed, sent back once, and put into their topic again where that has lost them.
func TestDeadLetters(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := stocked(t)
	b.Do("POST /v1/groups/billing/seek", `{"topic":"orders","to":"latest"}`, nil)
	var out strings.Builder
	try := func(code int, args ...string) {
		t.Helper()
		r := run(t, b, "", append([]string{"groups"}, args...)...)
		if r.code != code {
			t.Errorf("%v: exit code %d, %s", args, r.code, r.err)
		}
		out.WriteString("$ groups " + strings.Join(args, " ") + "\n" + r.out + r.err)
	}
	try(0, "config", "billing")
	try(0, "config", "billing", "--max-deliveries", "0", "--retry-delay", "90s", "--retry-delay-max", "1d")
	try(0, "config", "billing", "--max-deliveries", "default", "--json")
	try(0, "config", "billing", "--count-timeouts")
	try(0, "config", "billing", "--count-timeouts=false")
	try(2, "config", "billing", "--max-deliveries", "-1")
	try(2, "config", "billing", "--retry-delay", "soon")
	try(0, "dlq", "billing")
	addDeadLetter(b, "billing", "orders", 0, 0, "k1", "one")
	addDeadLetter(b, "billing", "orders", 1, 4711, "k2", `{"a":1}`)
	addDeadLetter(b, "billing", "orders", 0, 1, "", "three")
	addDeadLetter(b, "other", "orders", 0, 0, "k1", "not ours")
	try(0, "dlq", "billing")
	letters := map[string]string{}
	for line := range strings.Lines(mustRun(t, b, "", "groups", "dlq", "billing")) {
		if f := strings.Fields(line); strings.HasPrefix(f[1], "orders/") {
			letters[f[1]] = f[0]
		}
	}
	try(0, "dlq", "billing", "--redeliver", "--offset", letters["orders/0@0"])
	try(0, "dlq", "billing", "--redeliver", "--offset", letters["orders/0@0"])
	try(1, "dlq", "billing", "--redeliver", "--all")
	try(0, "dlq", "billing", "--redeliver", "--all", "--produce")
	try(0, "dlq", "billing", "--redeliver", "--all")
	try(0, "dlq", "billing")
	try(1, "dlq", "billing", "--redeliver", "--offset", "0:99")
	try(2, "dlq", "billing", "--redeliver")
	try(2, "dlq", "billing", "--all")
	try(2, "dlq", "billing", "--redeliver", "--offset", "3")
	golden(t, "groups-dlq", out.String())
	if got := b.Group("billing").Partitions[0].Retries; got != 2 {
		t.Errorf("%d records await redelivery, want 2", got)
	}
	again := 0
	for p := range 3 {
		for _, r := range b.Stored("orders", p) {
			if string(r.Key) == "k2" && string(r.Value) == `{"a":1}` && len(r.Headers) == 1 && r.Headers[0].Name == "app" {
				again++
			}
		}
	}
	if again != 1 {
		t.Errorf("the record that was gone is there %d times", again)
	}
	var all []struct{ SentBack bool }
	if err := json.Unmarshal([]byte(mustRun(t, b, "", "groups", "dlq", "billing", "--json")), &all); err != nil || len(all) != 3 || !all[0].SentBack {
		t.Errorf("--json: %v %v", all, err)
	}
}

func TestGroups(t *testing.T) {
	t.Parallel()
	b, times := stockedWithTimes(t)
	mustRun(t, b, "", "consume", "orders", "-g", "billing", "-n", "3")
	b.Join("live", "member-1", "orders")
	golden(t, "groups-list", mustRun(t, b, "", "groups", "list"))
	golden(t, "groups-describe", mustRunAt(t, b, b.Group("live").Members[0].LastSeen.Add(time.Hour), "groups", "describe", "billing", "live"))
	targets := strings.NewReplacer("SIXTH", times[5].Format(time.RFC3339Nano), "SECOND", fmt.Sprint(times[1].UnixMilli()))
	var seeks strings.Builder
	for _, to := range []string{"earliest", "1", "latest", "SIXTH", "@SECOND", "1h"} {
		seeks.WriteString("$ --to " + to + "\n" + mustRunAt(t, b, times[0].Add(time.Hour), "groups", "seek", "billing", "--yes", "--topic", "orders", "--to", targets.Replace(to)))
	}
	seeks.WriteString("$ --json\n" + mustRun(t, b, "", "groups", "seek", "billing", "-t", "orders", "-p", "2", "--to", "latest", "--json", "--yes"))
	golden(t, "groups-seek", seeks.String())
	golden(t, "groups-delete", mustRun(t, b, "", "groups", "delete", "billing", "--yes"))

	var listed struct{ Groups []struct{ Name string } }
	if err := json.Unmarshal([]byte(mustRun(t, b, "", "groups", "list", "--json")), &listed); err != nil || len(listed.Groups) != 1 {
		t.Errorf("groups list --json: %v %v", listed, err)
	}
}

func TestGroupErrors(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	b.Join("live", "member-1", "orders")
	for name, c := range map[string]struct {
		args []string
		code int
		want string
	}{
		"describe an unknown one": {[]string{"groups", "describe", "nope"}, 1, "See 'broker groups list'"},
		"delete a live one":       {[]string{"groups", "delete", "live", "--yes"}, 1, "Stop its members first"},
		"seek a live one":         {[]string{"groups", "seek", "live", "--yes", "--topic", "orders", "--to", "latest"}, 1, "live members (1) (status 409)\nStop its members first (see 'broker groups describe'), or use --force"},
		"seek an unknown topic":   {[]string{"groups", "seek", "g", "--topic", "nope", "--to", "latest"}, 1, "See 'broker topics list'"},
		"seek nowhere":            {[]string{"groups", "seek", "g", "--topic", "orders"}, 2, "--to is required"},
		"seek no topic":           {[]string{"groups", "seek", "g", "--to", "latest"}, 2, "--topic is required"},
		"seek to rubbish":         {[]string{"groups", "seek", "g", "--topic", "orders", "--to", "there"}, 2, "must be earliest, latest, an offset, +N, -N or a time"},
		"seek to a timestamp":     {[]string{"groups", "seek", "g", "--topic", "orders", "--to", "1767225600000"}, 1, "looks like a timestamp or date"},
		"seek two groups":         {[]string{"groups", "seek", "g", "h"}, 2, "unexpected argument \"h\""},
	} {
		t.Run(name, func(t *testing.T) {
			r := run(t, b, "", c.args...)
			if r.code != c.code || !strings.Contains(r.err, c.want) {
				t.Errorf("exit code %d, stderr %q, want %d and %q", r.code, r.err, c.code, c.want)
			}
		})
	}
	if out := mustRun(t, b, "", "groups", "seek", "live", "--yes", "--topic", "orders", "--to", "latest", "--force"); !strings.Contains(out, "orders") {
		t.Errorf("seek --force printed %q", out)
	}
}

// serveFailover serves fixed responses of a cluster that is catching up after a failover, and
// returns their URL. notReady is empty if the broker is ready.
func serveFailover(t *testing.T, notReady string) string {
	generation := func(version, leader int, reason string) string {
		return fmt.Sprintf(`{"start":"-9223372036854775808","end":"-9223372036854775808","version":%d,
			"leader":%d,"txLeader":%[2]d,"followers":[%d,%d],"reason":%q,"timestamp":1772352000000,
			"parents":[{"start":"-9223372036854775808","version":%d}],"tx":"8f1f5b1e-0000-4000-8000-000000000001"}`,
			version, leader, (leader+1)%3, (leader+2)%3, reason, version-1)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/generations", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "[%s,%s]", generation(3, 0, "genesis"), generation(4, 1, "failover"))
	})
	mux.HandleFunc("GET /v1/cluster", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"clusterId":"6f1f5b1e-0000-4000-8000-000000000001","size":1,"epoch":1,
			"brokers":[{"ordinal":0,"host":"127.0.0.1","ready":%t,"reasons":[%q],"version":"test",
				"started":"2026-03-01T07:00:00Z","ports":{"client":9250,"producer":9251,"consumer":9252}}],
			"ranges":[{"generation":%s,"state":"open","replicas":[
				{"ordinal":1,"role":"leader","connected":true,"inStep":true},
				{"ordinal":2,"role":"follower","connected":true,"inStep":true,"missing":12},
				{"ordinal":0,"role":"follower","connected":true,"lagRecords":1200,"lagBytes":1048576}]}],
			"storage":{"dir":"/data","bytes":1048576,"free":10737418240,"reserve":16777216,"flush":"always"}}`,
			notReady == "", notReady, generation(4, 1, "failover"))
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func TestClusterStatus(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	var status struct{ Storage struct{ Free int64 } }
	if err := json.Unmarshal([]byte(mustRun(t, b, "", "cluster", "status", "--json")), &status); err != nil || status.Storage.Free == 0 {
		t.Errorf("cluster status --json: %+v %v", status, err)
	}
	golden(t, "cluster-status", mustRun(t, nil, "", "cluster", "status", "-b", serveFailover(t, "")))
	var terminal strings.Builder
	c := root(Options{Out: &terminal, Err: &terminal, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return true }})
	c.SetArgs([]string{"cluster", "status"})
	if err := c.ExecuteContext(t.Context()); err != nil || !strings.Contains(terminal.String(), "leads\n\nEach row is a range") {
		t.Errorf("on a terminal, the ranges are not explained: %v\n%s", err, &terminal)
	}
	r := run(t, nil, "", "cluster", "status", "-b", serveFailover(t, "the log of orders is checked"))
	if r.code != 1 || !strings.Contains(r.out, "no: the log of orders is checked") || !strings.Contains(r.err, "not every broker is ready") {
		t.Errorf("a broker that is not ready: exit code %d, %q, %q", r.code, r.out, r.err)
	}
}

func TestClusterRingAndGenerations(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	golden(t, "cluster-ring", mustRun(t, nil, "", "cluster", "ring", "-b", serveFailover(t, "")))
	golden(t, "cluster-generations", mustRun(t, nil, "", "cluster", "generations", "--key", "k", "-b", serveFailover(t, "")))
	for _, args := range [][]string{{"cluster", "ring", "--json"}, {"cluster", "generations", "--json"}} {
		var list []json.RawMessage
		if err := json.Unmarshal([]byte(mustRun(t, b, "", args...)), &list); err != nil || len(list) == 0 {
			t.Errorf("%v: %d elements, %v", args, len(list), err)
		}
	}
	for text, args := range map[string][]string{
		"64-bit integer":            {"cluster", "generations", "--token", "x"},
		"none of the others can be": {"cluster", "generations", "--token", "1", "--key", "k"},
		"must be at least 100ms":    {"cluster", "ring", "--watch", "--interval", "1ms"},
	} {
		if r := run(t, b, "", args...); r.code == 0 || !strings.Contains(r.err, text) {
			t.Errorf("%v: exit code %d, %q, want %q", args, r.code, r.err, text)
		}
	}
}

// A person is asked before something is deleted, a script is not.
func TestDeleteAsks(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	for answer, deleted := range map[string]bool{"y\n": true, "Yes\n": true, "n\n": false, "\n": false, "": false} {
		b.Create("orders", 1)
		var out, errs strings.Builder
		c := root(Options{In: strings.NewReader(answer), Out: &out, Err: &errs, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return true }})
		c.SetArgs([]string{"topics", "delete", "orders"})
		err := c.Execute()
		topics := mustRun(t, b, "", "topics", "list")
		if (err == nil) != deleted || strings.Contains(topics, "orders") == deleted {
			t.Errorf("answer %q: %v, topics:\n%s", answer, err, topics)
		}
		if want := "Delete orders (0 records) and all committed offsets? [y/N] "; !strings.HasPrefix(errs.String(), want) {
			t.Errorf("answer %q: asked %q, want %q", answer, errs.String(), want)
		}
	}
}

func TestCompletion(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	b.Create("other", 1)
	b.Join("billing", "m", "orders")
	for name, c := range map[string]struct {
		args []string
		want []string
	}{
		"topics":                    {[]string{"topics", "describe", ""}, []string{"orders", "other"}},
		"a prefix":                  {[]string{"consume", "ot"}, []string{"other"}},
		"not those given":           {[]string{"topics", "delete", "orders", ""}, []string{"other"}},
		"one topic to produce":      {[]string{"produce", "or"}, []string{"orders"}},
		"groups":                    {[]string{"groups", "describe", ""}, []string{"billing"}},
		"group flag":                {[]string{"consume", "orders", "--group", ""}, []string{"billing"}},
		"words of a flag":           {[]string{"bench", "produce", "--protocol", ""}, []string{"client", "binary", "http", "ndjson"}},
		"topic flag":                {[]string{"groups", "seek", "g", "--topic", ""}, []string{"orders", "other"}},
		"keywords of a setting":     {[]string{"topics", "config", "orders", "--timestamp-type", ""}, []string{"CreateTime", "LogAppendTime"}},
		"a flag that ends in topic": {[]string{"queues", "config", "q", "--dead-letter-topic", "ot"}, []string{"other"}},
		"later argument":            {[]string{"link", "sync", "old", ""}, []string{"billing"}},
		"one group to seek":         {[]string{"groups", "seek", "billing", ""}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			out := mustRun(t, b, "", append([]string{"__complete"}, c.args...)...)
			lines := strings.Split(strings.TrimSpace(out), "\n")
			got := lines[:len(lines)-1] // the last is the directive
			equal(t, "completed", append([]string{}, got...), append([]string{}, c.want...))
		})
	}
	if out := mustRun(t, b, "", "__complete", "topics", "describe", "--broker", unreachable(t), ""); strings.TrimSpace(out) != ":4" {
		t.Errorf("without a broker: %q, want no names and no files", out)
	}
}

func TestTopicsAddPartitions(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	mustRun(t, b, "", "topics", "create", "t", "-p", "5", "--partitioner", "CRC32")
	mustRun(t, b, "", "topics", "config", "t", "-p", "7", "--cleanup-policy", "delete, compact", "--delete-retention", "0s")
	const settings = `config: {partitioner: crc32, cleanupPolicy: "compact,delete", deleteRetentionMs: 0}`
	for _, step := range [][2]string{{"7", "Topic t unchanged.\n"}, {"9", "Topic t changed: partitions 7 -> 9.\n"}, {"9", "Topic t unchanged.\n"}} {
		if got := mustRun(t, b, "topics: [{name: t, partitions: "+step[0]+", "+settings+"}]", "topics", "apply", "-f", "-"); got != step[1] {
			t.Errorf("got %q, want %q", got, step[1])
		}
	}
}

func TestTopicPartitionCountIsDecimal(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	if out := mustRun(t, b, "", "topics", "create", "t", "-p", "010"); !strings.Contains(out, " 10 partitions") {
		t.Errorf("create: %s", out)
	}
	if r := run(t, b, "", "topics", "config", "t", "-p", "0019"); !strings.Contains(r.err, "now has 19 partitions") {
		t.Errorf("config: %+v", r)
	}
}

func TestTopicsDryRunAgreesWithApply(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "", "topics", "create", "ring", "-p", "2", "--partitioner", "ring")
	mustRun(t, b, "", "topics", "create", "crc", "--partitioner", "crc32")
	for entry, code := range map[string]int{
		"ring, partitions: 1":                  0, // a minimum
		"ring, config: {partitioner: crc32}":   1,
		"ring, config: {partitioner: ring}":    0,
		"ring, config: {partitioner: default}": 0,
		"crc, config: {partitioner: CRC32}":    0,
		"crc, config: {partitioner: default}":  0, // it may have been the default at creation
	} {
		for _, mode := range []string{"--dry-run", "--dry-run=false"} {
			if r := run(t, b, "topics: [{name: "+entry+"}]", "topics", "apply", "-f", "-", mode); r.code != code {
				t.Errorf("%s %s: %+v, want exit code %d", entry, mode, r, code)
			}
		}
	}
}

// Ctrl-C at a question is an answer: nothing is done.
func TestInterruptedQuestion(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	in, typing := io.Pipe()
	defer typing.Close()
	var errs strings.Builder
	c := root(Options{In: in, Out: io.Discard, Err: &errs, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return true }})
	c.SetArgs([]string{"topics", "delete", "orders"})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.ExecuteContext(ctx); command.ExitCode(err) != 130 || b.Count("orders") == 0 {
		t.Errorf("%v, %d records left", err, b.Count("orders"))
	}
}

func TestWatchFailsForAnUnknownGroup(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	if r := run(t, b, "", "groups", "lag", "nope", "--watch"); r.code != 1 || !strings.Contains(r.err, "See 'broker groups list'") {
		t.Errorf("a group that is not there: exit code %d, %q", r.code, r.err)
	}
}
