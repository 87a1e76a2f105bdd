//go:build integration

package twins

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// observedRoutes are read at each quiet point, for every object that a wildcard stands for.
var observedRoutes = []string{
	"/v1/topics", "/v1/topics/{topic}", "/v1/topics/{topic}/retention",
	"/v1/groups", "/v1/groups/{group}", "/v1/groups/{group}/lag", "/v1/groups/{group}/config", "/v1/groups/{group}/blocked",
	"/v1/queues", "/v1/queues/{queue}", "/v1/queues/{queue}/jobs?limit=1000",
	"/v1/queues/{queue}/workers",
	"/v1/queues/{queue}/dead-letters?limit=1000", "/v1/queues/{queue}/dead-letters/errors",
	"/v1/schedules", "/v1/schedules/{name}?outcomes=true",
	"/v1/transactions", "/v1/transactions/{id}",
	"/v1/users", "/v1/tokens", "/v1/acls", "/v1/quotas", "/v1/whoami",
	"/v3/kafka", "/v3/kafka/{cluster}", "/v3/kafka/{cluster}/topic", "/v3/kafka/{cluster}/topic/{topic}",
	"/v3/kafka/{cluster}/topic/{topic}/consumers", "/v3/kafka/{cluster}/consumer", "/v3/kafka/{cluster}/consumer/{consumer}",
	"/v3/kafka/{cluster}/consumer/{consumer}/status", "/v3/kafka/{cluster}/consumer/{consumer}/lag",
	"/registry/schemas?deleted=true", "/registry/subjects", "/registry/config", "/registry/mode",
	"/registry/subjects/{subject}/versions", "/registry/config/{subject}", "/registry/mode/{subject}",
	"/healthz/live", "/healthz/ready",
}

// The routes that observeRecords and observeJobs read.
const (
	recordsRoute = "/v1/topic/{topic}/partitions/{partition}/records"
	jobRoute     = "/v1/queues/{queue}/jobs/{id}"
)

// observe notes everything that a user can see without changing it.
func (w *twin) observe() {
	header := w.asOperator()
	topics := w.get("/v1/topics").get("topics")
	queues := w.get("/v1/queues").get("queues")
	groups := w.get("/v1/groups").get("groups").each("name")
	objects := map[string][]string{
		"{topic}":    topics.each("name"),
		"{queue}":    queues.each("name"),
		"{group}":    groups,
		"{consumer}": groups,
		"{name}":     w.get("/v1/schedules").get("schedules").each("name"),
		"{id}":       w.get("/v1/transactions").get("transactions").each("id"),
		"{subject}":  {"order", "event"},
	}
	for _, route := range observedRoutes {
		route = strings.Replace(route, "{cluster}", "skein", 1)
		wildcard := wildcards.FindString(route)
		if wildcard == "" {
			w.call("GET "+route, "", header...)
		}
		for _, name := range objects[wildcard] {
			w.call("GET "+strings.Replace(route, wildcard, name, 1), "", header...)
		}
	}
	for _, t := range topics.list() {
		w.observeRecords(t.get("name").text(), t.get("partitions").number())
	}
	for _, q := range queues.list() {
		w.observeJobs(q)
	}
	w.observeKafka(topics.each("name"))
	time.Sleep(time.Second) // a queue that has read ahead to show its jobs replicates what it has found
	w.observeMetrics(func(string) bool { return true })
}

var wildcards = regexp.MustCompile(`\{\w+}`)

func (w *twin) observeRecords(topic string, partitions int) {
	if topic == neighbor {
		return
	}
	for p := range partitions {
		path := strings.NewReplacer("{topic}", topic, "{partition}", strconv.Itoa(p)).Replace(recordsRoute)
		if hasFixedOrder(topic) {
			w.call("GET "+path, "")
			continue
		}
		var contents []string
		for _, r := range w.get(path).get("records").list() {
			contents = append(contents, withoutLetterIDs(encode([]any{r.get("key").v, r.get("value").v, r.get("headers").v})))
		}
		slices.Sort(contents)
		for i, content := range contents {
			w.facts.note(fmt.Sprintf("sorted records [%s %d %d]", topic, p, i), content)
		}
	}
}

// observeJobs looks up the first jobs of each partition, which the lists omit once they are finished.
func (w *twin) observeJobs(queue value) {
	name := queue.get("name").text()
	for _, p := range w.get("/v1/queues/" + name).get("partitions").list() {
		for offset := range min(p.get("end").number(), 4) {
			id := fmt.Sprintf("%s:%d:%d", p.get("topic").text(), p.get("partition").number(), offset)
			request := "GET " + strings.NewReplacer("{queue}", name, "{id}", id).Replace(jobRoute)
			r := w.send(request, "")
			if r.Header.Get("Skein-Reason") != "unknown-job" { // only one twin's end may include a marker
				w.facts.noteResponse(request, r)
			}
		}
	}
	if queue.get("sqs").v != nil {
		request := sqstest.Request{"QueueUrl": name, "AttributeNames": []string{"All"}}
		for attribute, text := range w.callSQS("GetQueueAttributes", request).Attributes {
			w.facts.note(fmt.Sprintf("SQS attributes [%s].%s", name, attribute), text)
		}
	}
}

func (w *twin) observeKafka(topics []string) {
	ctx := w.t.Context()
	for _, name := range topics {
		if name == neighbor || !hasFixedOrder(name) {
			continue
		}
		topic := w.describeWithKafka(name)
		for partition := range topic.Partitions {
			w.fetch(topic, partition, 0)
		}
	}
	groups, err := w.admin().ListGroups(ctx)
	w.must(err)
	for name, g := range groups {
		w.facts.note("Kafka group ["+name+"]", g.State+" "+g.ProtocolType)
	}
	offsets, err := w.admin().FetchOffsets(ctx, kafkaGroup)
	w.must(err)
	for _, o := range offsets.Sorted() {
		w.facts.note(fmt.Sprintf("Kafka offset [%s %d]", o.Topic, o.Partition), o.At)
		w.facts.note(fmt.Sprintf("Kafka metadata [%s %d]", o.Topic, o.Partition), fmt.Sprint(o.Metadata, o.Err))
	}
}

func (w *twin) observeMetrics(isWanted func(metric string) bool) {
	for series, number := range w.gauges(isWanted) {
		w.facts.note(series, strconv.FormatFloat(number, 'f', -1, 64))
	}
}

// hasPendingCompaction leaves out the logs of which a broker has missed only deleted records. Their passes
// wait for the next write, and have nothing to compact.
func (w *twin) hasPendingCompaction() bool {
	const metric = "skein_compaction_pending_logs"
	for _, b := range w.cluster.Running() {
		pending := int(w.gaugesAt(b, func(name string) bool { return name == metric })["metric "+metric+"[]"])
		if pending > 0 && pending > w.countOutdatedEmptyLogs(b) {
			return true
		}
	}
	return false
}

// countOutdatedEmptyLogs counts the compacted logs that are empty at a broker, and empty with a later end
// at their leaders.
func (w *twin) countOutdatedEmptyLogs(b *nodetest.Broker) (count int) {
	// A topic's description has the leaders' offsets, at any broker.
	var own topology.Holdings
	b.Do(fmt.Sprintf("GET /v1/brokers/%d/logs", b.Ordinal()), "", &own)
	for _, t := range w.get("/v1/topics").get("topics").list() {
		if !strings.Contains(t.get("config").get("cleanupPolicy").text(), "compact") {
			continue
		}
		name := t.get("name").text()
		leaders := w.get("/v1/topics/" + name).get("logs").list()
		for _, h := range own.Logs {
			if h.Name != name || h.Positions {
				continue
			}
			led := leaders[h.Log.Partition]
			end := max(h.End, h.Decided.To)
			isEmptyHere := max(h.Start, h.Decided.From) == end
			isEmptyThere := led.get("start").number() == led.get("end").number()
			if isEmptyHere && isEmptyThere && int(end) < led.get("end").number() {
				count++
			}
		}
	}
	return count
}

// gauges returns the gauges of the whole cluster. Like the alerts, it takes the largest value of
// each series, unless the brokers each count their part. Counters and histograms start again with each
// process.
func (w *twin) gauges(isWanted func(metric string) bool) map[string]float64 {
	values := map[string]float64{}
	for _, b := range w.cluster.Running() {
		for series, number := range w.gaugesAt(b, isWanted) {
			if summedSeries.MatchString(series) {
				values[series] += number
			} else {
				values[series] = max(values[series], number)
			}
		}
	}
	return values
}

func (w *twin) gaugesAt(b *nodetest.Broker, isWanted func(metric string) bool) map[string]float64 {
	values := map[string]float64{}
	page := w.cluster.API(w.t).At("http://"+b.MetricsAddr).Want(200, "GET /metrics", "").Body
	isGauge := false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "#") {
			isGauge = strings.HasSuffix(line, " gauge\n")
			continue
		}
		space := strings.LastIndexByte(line, ' ')
		metric, labels, _ := strings.Cut(line[:space], "{")
		if !isGauge || !isWanted(metric) {
			continue
		}
		number, err := strconv.ParseFloat(strings.TrimSpace(line[space:]), 64)
		w.must(err)
		values[fmt.Sprintf("metric %s[%s]", metric, strings.TrimSuffix(labels, "}"))] = number
	}
	return values
}

var summedSeries = regexp.MustCompile(`^metric skein_(schedules|group_retries|topic_held_bytes|queue_retaining_partitions|partition_transactions_open)\[`)

// alertGap is how long after a change the series of an alert may be absent. Prometheus resolves the
// alert if it scrapes within that time.
const alertGap = 2 * time.Second

var alertRules = sync.OnceValues(func() ([]byte, error) {
	return os.ReadFile("../../../deploy/helm/skein/files/alerts.yaml")
})

// observeAlerts notes the metrics whose current value an alert of the chart reads. A rule that
// reads a metric over time outlasts a gap.
func (w *twin) observeAlerts() {
	rules, err := alertRules()
	w.must(err)
	if w.transaction != nil { // a leader reports a transaction from its first reader on
		for _, topic := range w.get("/v1/topics").get("topics").each("name") {
			w.get("/v1/topics/" + topic)
		}
	}
	w.observeMetrics(func(metric string) bool {
		isGapItself := metric == "skein_lag_unknown" // its alert waits for five minutes
		needsCurrentValue := func(rule string) bool {
			return strings.Contains(rule, metric+"{") && !strings.Contains(rule, "_over_time("+metric+"{")
		}
		return !isGapItself && slices.ContainsFunc(strings.Split(string(rules), "- alert:"), needsCurrentValue)
	})
}

func TestEveryRouteIsComparedOrListed(t *testing.T) {
	compared := []string{recordsRoute, jobRoute, "/metrics"}
	for _, route := range observedRoutes {
		path, _, _ := strings.Cut(route, "?")
		compared = append(compared, path)
	}
	for route := range guard.Routes { // a route without a permission is not served
		path, isRead := strings.CutPrefix(route, "GET ")
		if isRead && !slices.Contains(compared, path) && !unobservedRoutes.MatchString(path) {
			t.Errorf("add %s to observedRoutes, or to unobservedRoutes with a reason", path)
		}
	}
}
