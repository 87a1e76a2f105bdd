package docs

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/test/harness"
)

var update = flag.Bool("update", false, "write the table of docs/reference/metrics.md from a running broker")

// metric is what the exposition format tells of a metric.
type metric struct {
	kind, help string
	labels     map[string]bool
}

// TestMetricsPage compares the table of docs/reference/metrics.md with what a broker exposes after it has done a bit of
// everything: metrics with labels show only then.
func TestMetricsPage(t *testing.T) {
	integration.Test(t)
	host, links := harness.FreeHost(t), filepath.Join(t.TempDir(), "links.yaml")
	if err := os.WriteFile(links, fmt.Appendf(nil, "links: [{name: a, servers: '%s:9092', topics: a}]", host), 0o600); err != nil {
		t.Fatal(err)
	}
	webhooks := filepath.Join(t.TempDir(), "webhooks.yaml")
	if err := errors.Join(
		os.WriteFile(webhooks, fmt.Appendf(nil, "webhooks: [{name: a, url: 'http://%s:1', secret-file: webhooks.yaml.key, queues: a, topics: a}]", host), 0o600),
		os.WriteFile(webhooks+".key", []byte("whsec_dGhlIGZpcnN0IHRlc3Qgc2lnbmluZyBrZXk="), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	b := harness.Start(t, harness.Options{Host: host, Env: map[string]string{"SKEIN_LINKS_FILE": links, "SKEIN_WEBHOOKS_FILE": webhooks, "SKEIN_LAG_REFRESH": "50ms", "SKEIN_ARCHIVE_URL": "file://" + t.TempDir()}})
	b.CreateTopic(t, "t", 3, "")
	b.CreateTopic(t, "jobs", 1, `{"retainUnsettled":true}`)
	b.MustProduce(t, "t", "k", "v")
	for name, config := range map[string]string{"expiring": `{"retentionMs":600000}`, "expired": `{"retentionMs":1000}`} {
		b.CreateTopic(t, name, 1, config)
		b.Register(t, name, name, name)
		b.MustProduce(t, name, "k", "v")
	}
	b.Must(t, 200, "POST", harness.AdminPort, "/v1/topic/t/messages", "v", "Idempotency-Key", "1")
	b.Register(t, "c", "g", "t")
	b.Must(t, 201, "PUT", harness.AdminPort, "/v1/queues/lagging", `{"topics":["t"]}`)
	if _, _, err := b.Poll("c", "wait=1s"); err != nil {
		t.Fatal(err)
	}
	b.Must(t, 204, "POST", harness.ConsumePort, "/v1/consumer/commit?consumerId=c", "")
	b.Must(t, 200, "PATCH", harness.AdminPort, "/v1/groups/dead/config", `{"maxDeliveries":1}`)
	for _, group := range []string{"retrying", "dead"} {
		b.Register(t, group, group, "t")
		b.Must(t, 200, "POST", harness.ConsumePort, "/v1/consumer/poll?wait=5s&consumerId="+group, "")
		b.Must(t, 204, "POST", harness.ConsumePort, "/v1/consumer/nack?consumerId="+group, `{"delay":"1h"}`)
	}
	var ofGroups map[string]metric // those of the lag monitor, which go with the group
	harness.Eventually(t, 10*time.Second, "the lag monitor has looked at the group", func() bool {
		body := b.Must(t, 200, "GET", harness.MetricsPort, "/metrics", "").Body
		ofGroups = parseMetrics(body)
		_, ok := ofGroups["skein_lag_leased_records"]
		ok = ok && ofGroups["skein_lag_retries"].kind != "" && ofGroups["skein_lag_recent_dead_letters"].kind != ""
		return ok && strings.Contains(body, `skein_lag_lost_records{cluster="skein",group="g"`)
	})
	b.Must(t, 200, "GET", harness.AdminPort, "/v1/topic/t/partitions/0/records?offset=0", "")
	b.Must(t, 200, "POST", harness.ConsumePort, "/v1/consumer/goodbye?consumerId=c", "")
	endStream(t, b)
	b.Must(t, 200, "POST", harness.AdminPort, "/v1/groups/g/seek", `{"topic":"t","to":"earliest"}`)
	b.Must(t, 204, "DELETE", harness.AdminPort, "/v1/topics/t", "")

	found := parseMetrics(b.Must(t, 200, "GET", harness.MetricsPort, "/metrics", "").Body)
	maps.Copy(found, ofGroups)
	maps.Copy(found, metricsOfACluster(t))
	harness.Eventually(t, time.Minute, "retention has measured what jobs hold, and has overrun a group", func() bool {
		later := parseMetrics(b.Must(t, 200, "GET", harness.MetricsPort, "/metrics", "").Body)
		maps.DeleteFunc(later, func(name string, _ metric) bool {
			return !strings.HasPrefix(name, "skein_topic_held_") && !strings.HasPrefix(name, "skein_lag_group_")
		})
		maps.Copy(found, later)
		return len(later) == 4
	})
	if len(found) < 40 {
		t.Fatalf("only %d metrics are exposed", len(found))
	}
	const begin, end = "<!-- metrics -->\n", "<!-- end of metrics -->\n"
	path := filepath.Join(harness.Root(), "docs", "reference", "metrics.md")
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(page), begin)
	documented, after, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		t.Fatalf("%s lacks the marks around its table", path)
	}
	want := metricsTables(found, before+usesOfMetrics(t, path))
	if *update {
		if err := os.WriteFile(path, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if documented == want {
		return
	}
	has := strings.Split(documented, "\n")
	for line := range strings.SplitSeq(want, "\n") {
		if !slices.Contains(has, line) {
			t.Errorf("docs/reference/metrics.md lacks\n%s", line)
		}
	}
	t.Error("docs/reference/metrics.md differs from the broker: go test ./test/repo/docs -run Metrics -update, and read the diff")
}

// metricsOfACluster is what the brokers of a cluster expose once they have talked to each other.
func metricsOfACluster(t *testing.T) map[string]metric {
	c := harness.StartCluster(t, harness.ClusterOptions{Security: harness.NewSecurity(t), Env: map[string]string{"SKEIN_LAG_REFRESH": "500ms"}})
	for i := range 20 {
		c.Broker(0).MustProduce(t, "t", strconv.Itoa(i), "v")
	}
	var token struct{ Secret string }
	if err := json.Unmarshal([]byte(c.Broker(0).Must(t, 201, "POST", harness.AdminPort, "/v1/tokens", "{}").Body), &token); err != nil {
		t.Fatal(err)
	}
	c.Broker(0).Must(t, 200, "GET", harness.AdminPort, "/v1/whoami", "", "Authorization", "Bearer "+token.Secret)
	found := map[string]metric{}
	groups := 0
	harness.Eventually(t, time.Minute, "the lag of a new group is unknown", func() bool {
		groups++ // that state is brief, so each attempt adds a group
		c.Broker(0).Must(t, 200, "POST", harness.AdminPort, "/v1/groups/g"+strconv.Itoa(groups)+"/seek", `{"topic":"t","to":"earliest"}`)
		for _, b := range c.Live() {
			maps.Copy(found, parseMetrics(b.Must(t, 200, "GET", harness.MetricsPort, "/metrics", "").Body))
		}
		return found["skein_lag_unknown"].kind != ""
	})
	return found
}

var sample = regexp.MustCompile(`^(skein_\w+?)(?:_bucket|_sum|_count)?(?:\{(.*)\})? `)

// endStream opens a stream and goes.
func endStream(t *testing.T, b *harness.Broker) {
	t.Helper()
	resp, err := http.Get(b.URL(harness.ConsumePort, "/v1/topic/t/stream"))
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	harness.Eventually(t, 5*time.Second, "the stream has ended", func() bool {
		return strings.Contains(b.Must(t, 200, "GET", harness.MetricsPort, "/metrics", "").Body, "skein_consume_streams_ended_total")
	})
}

// parseMetrics reads the text format: names of skein_ with their kinds, helps and labels.
func parseMetrics(text string) map[string]metric {
	found := map[string]metric{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if rest, ok := strings.CutPrefix(line, "# HELP "); ok {
			if name, help, _ := strings.Cut(rest, " "); strings.HasPrefix(name, "skein_") {
				found[name] = metric{help: help, labels: map[string]bool{}}
			}
		}
		if rest, ok := strings.CutPrefix(line, "# TYPE "); ok {
			name, kind, _ := strings.Cut(rest, " ")
			if m, ok := found[name]; ok {
				m.kind = kind
				found[name] = m
			}
		}
		name := strings.FieldsFunc(line+" ", func(r rune) bool { return r == '{' || r == ' ' })
		if len(name) == 0 || !strings.HasPrefix(name[0], "skein_") {
			continue
		}
		m, ok := found[name[0]]
		if !ok {
			m, ok = found[sample.FindStringSubmatch(line)[1]]
		}
		if _, labels, has := strings.Cut(line, "{"); ok && has {
			for _, l := range regexp.MustCompile(`(\w+)="`).FindAllStringSubmatch(labels, -1) {
				m.labels[l[1]] = true
			}
			delete(m.labels, "le")
		}
	}
	return found
}

// usesOfMetrics returns the text of the chart, and of the manual without the page of metrics.
func usesOfMetrics(t *testing.T, metricsPage string) string {
	internals := filesUnder(t, "docs/internals", ".md")
	var text strings.Builder
	for _, path := range slices.Concat(filesUnder(t, "docs", ".md"), filesUnder(t, "deploy/helm", ".yaml"), filesUnder(t, "deploy/helm", ".json")) {
		if path != metricsPage && !slices.Contains(internals, path) {
			text.WriteString(readFile(t, path))
		}
	}
	return text.String()
}

// metricsTables describes the metrics that uses names, and then lists the names of the others.
func metricsTables(found map[string]metric, uses string) string {
	const head = "| Metric | Type | Labels | Description |\n|---|---|---|---|\n"
	var used strings.Builder
	var diagnostic []string
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if !regexp.MustCompile(name + `(_bucket|_sum|_count)?\b`).MatchString(uses) {
			diagnostic = append(diagnostic, name)
			continue
		}
		m := found[name]
		labels := strings.Join(slices.Sorted(maps.Keys(m.labels)), ", ")
		fmt.Fprintf(&used, "| `%s` | %s | %s | %s |\n", name, m.kind, labels, strings.ReplaceAll(m.help, "|", "\\|"))
	}
	return "\n## Metrics for alerts and dashboards\n\nThe chart's alerts, its dashboard or the guides use these.\n\n" + head + used.String() +
		"\n## Metrics for diagnosis\n\nThese help to find the cause of a problem. They follow the implementation, so build no alert on them.\n" +
		"`/metrics` has the type and description of each.\n" + listByArea(diagnostic) + "\n\n"
}

// listByArea returns a list of sorted metric names, with one item for each word that follows "skein_".
func listByArea(names []string) string {
	var list strings.Builder
	previous := ""
	for _, name := range names {
		area := strings.Split(name, "_")[1]
		separator := ", "
		if area != previous {
			separator = "\n- "
		}
		fmt.Fprintf(&list, "%s`%s`", separator, name)
		previous = area
	}
	return list.String()
}
