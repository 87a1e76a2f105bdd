package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// writeFormat9 stores the additions of that version that a single broker can have.
func writeFormat9(t *testing.T, b *harness.Broker) {
	fixtureLatest.write(t, b)
	restoreLargeEntry(t, b, "large-entry", 204)
}

func checkFormat9(t *testing.T, b *harness.Broker) {
	fixtureLatest.check(t, b)
	var info core.TopicInfo
	b.MustJSON(t, &info, "GET", port, "/v1/topics/large-entry", "")
	if got := info.MarginsOf(largeEntryPartitions - 1); !slices.Equal(got, largeEntryMargins()) {
		t.Errorf("the last partition has the margins %v", got)
	}
}

// checkRetentionIsKept starts a broker without the unlimited retention-age that wrote the directory.
// Unless that has stored the value, the broker must ask for it.
func checkRetentionIsKept(t *testing.T, dir string, isStored bool) {
	env := maps.Clone(datasetEnv)
	delete(env, "SKEIN_RETENTION_AGE")
	b := harness.Start(t, harness.Options{Dir: dir, Env: env})
	var survey topology.Survey
	b.MustJSON(t, &survey, "GET", port, "/v1/brokers/0", "")
	limits, err := conf.ParseLimits(survey.Settings)
	mustAll(t, err)
	asks := strings.Contains(fmt.Sprint(survey.Troubles), "--retention-age")
	if limits[conf.RetentionAge] != conf.Unlimited || asks == isStored {
		t.Errorf("the broker has the limits %v, and the troubles %+v", limits, survey.Troubles)
	}
	_, err = b.Stop(time.Minute)
	mustAll(t, err)
}

const largeEntryPartitions = 128

// largeEntryMargins returns the margins of each partition. Together they exceed 120 KiB.
func largeEntryMargins() (margins topology.Margins) {
	for i := range topology.Offset(64) {
		margins = append(margins, [2]topology.Offset{1_000_000 + 2*i, 1_000_001 + 2*i})
	}
	return margins
}

// restoreLargeEntry restores a topic with those margins, and expects a status from the last step.
func restoreLargeEntry(t *testing.T, b *harness.Broker, name string, status int) {
	const end = 2_000_000
	const document = `{"source":"cuts/b","document":{"topics":[{"name":%q,"id":"00000000-0000-4000-8000-000000000002","partitions":%d,"config":{}}]}}`
	b.Must(t, 200, "POST", port, "/v1/restore/metadata", fmt.Sprintf(document, name, largeEntryPartitions))
	id := b.Topic(t, name).ID
	for p := range largeEntryPartitions {
		b.Must(t, 200, "POST", port, fmt.Sprintf("/v1/restore/topics/%s/partitions/%d?from=0&to=%d&start=0&topicId=%s", name, p, end, id), "")
	}
	completion, err := json.Marshal(map[string]any{
		"topicId": id,
		"ends":    slices.Repeat([]int{end}, largeEntryPartitions),
		"margins": slices.Repeat([]topology.Margins{largeEntryMargins()}, largeEntryPartitions),
	})
	mustAll(t, err)
	b.Must(t, status, "POST", port, "/v1/restore/topics/"+name+"/finish", string(completion))
}

// latestQueue names a queue with the ordering "latest", and its topic.
type latestQueue string

const fixtureLatest latestQueue = "newest"

func (q latestQueue) path() string { return "/v1/queues/" + string(q) }

func (q latestQueue) enqueue(t *testing.T, b *harness.Broker, query string, values ...string) {
	for _, value := range values {
		b.Must(t, 200, "POST", port, fmt.Sprintf("/v1/topic/%s/messages?partitionKey=%s%s", q, value[:1], query), `"`+value+`"`)
	}
}

// write leaves three replaced jobs, a ready one, and one that waits until the year 2200.
func (q latestQueue) write(t *testing.T, b *harness.Broker) {
	b.CreateTopic(t, string(q), 1, `{"retentionMs":-1}`)
	b.Must(t, 201, "PUT", port, q.path(), fmt.Sprintf(`{"topics":[%q],"ordering":"latest"}`, q))
	q.enqueue(t, b, "", "a1", "a2", "a3")
	q.enqueue(t, b, "&deliverAt=2200-01-01T00:00:00Z", "b1", "b2")
	wantBody(t, b, q.path(), `"replaced":3`)
}

// check replaces the jobs that write has left, and runs their successors.
func (q latestQueue) check(t *testing.T, b *harness.Broker) {
	wantBody(t, b, q.path(), `"replaced":3`)
	wantBody(t, b, q.path()+"/records?state=waiting", `"due":"2200-01-01T00:00:00Z"`)
	wantBody(t, b, q.path()+"/jobs?state=replaced", `"state":"replaced"`)
	q.enqueue(t, b, "", "a4", "b3")
	wantBody(t, b, q.path(), `"replaced":5`)

	var values []string
	for len(values) < 2 {
		var jobs []receivedJob
		b.MustJSON(t, &jobs, "POST", port, q.path()+"/receive?maxRecords=10&wait=20s&topic="+string(q), "")
		for _, job := range jobs {
			values = append(values, job.Value)
			b.Must(t, 204, "POST", port, q.path()+"/ack?receipt="+job.Receipt, "")
		}
	}
	slices.Sort(values)
	if !slices.Equal(values, []string{"a4", "b3"}) {
		t.Errorf("ran the jobs %q", values)
	}
}

// The survivor of a recovery has a fixture of its own, because only a cluster can be recovered.
const (
	survivorFixture = "testdata/format9-survivor.zip"
	deferredMargin  = 50_000_000
)

func writeSurvivor(t *testing.T) {
	primary := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}})
	primary.CreateTopic(t, "mirror", 1, `{"retentionMs":-1}`)
	primary.MustProduce(t, "mirror", "k", `"mirrored"`)
	const link = "links: [{name: main, servers: %q, http-servers: %q, topics: mirror, jobs: true, schema-registry: false}]"
	env := maps.Clone(datasetEnv)
	env["SKEIN_LINKS_FILE"] = filepath.Join(t.TempDir(), "links.yaml")
	mustAll(t, os.WriteFile(env["SKEIN_LINKS_FILE"], fmt.Appendf(nil, link, primary.Addr(harness.KafkaPort), primary.URL(port, "")), 0o600))

	c := harness.StartCluster(t, harness.ClusterOptions{Env: env})
	b := c.Broker(0)
	wantBody(t, b, "/v1/topic/mirror/partitions/0/records?offset=0", "mirrored")
	c.WaitAlike(t, "mirror")
	var view core.ClusterInfo
	b.MustJSON(t, &view, "GET", port, "/v1/cluster", "")
	lost := slices.DeleteFunc(view.Ranges[0].Generation.Replicas, func(r topology.Replica) bool { return r.Ordinal == 0 })
	request, err := json.Marshal(map[string]any{"lost": lost, "margin": deferredMargin})
	mustAll(t, err)
	c.Kill(1, 2)
	harness.Eventually(t, time.Minute, "the survivor accepts the recovery", func() bool {
		r, _ := b.Do("POST", port, "/v1/cluster/recover", request)
		return r.Status == 200
	})
	harness.Eventually(t, time.Minute, "all ranges are recovered", func() bool {
		return strings.Count(b.Log(), "forcing range recovery") >= len(view.Ranges) && b.WaitReady(time.Second) == nil
	})
	c.Stop(t, 0)
	zipFixture(t, survivorFixture, b.Dir)
}

func checkSurvivor(t *testing.T) {
	c := harness.StartCluster(t, harness.ClusterOptions{Env: datasetEnv, Stopped: true})
	mustAll(t, os.CopyFS(c.Dirs[0], os.DirFS(extractFixture(t, survivorFixture))))
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	b := c.Broker(0)
	harness.Eventually(t, time.Minute, "the mirror opens", func() bool {
		_, _ = b.Do("POST", port, "/v1/links/main/failover", []byte(`{"margin":7}`)) // the write shows the result
		status, _ := b.Produce("mirror", "k", `"new"`)
		return status == 200
	})
	records, _, _ := b.ReadPartition(t, "mirror", 0, 0)
	if len(records) != 2 || records[1].Offset != 1+deferredMargin+7 {
		t.Errorf("the topic has %+v, want the second record after both margins", records)
	}
}
