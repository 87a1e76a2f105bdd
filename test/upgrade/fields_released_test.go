//go:build cluster

package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// The last release stores a value in every field of the table. They go through an upgrade and a restart,
// and from there through a link's failover, and through two restores in a row.
func TestReleasedFieldsSurvive(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("size=", size), func(t *testing.T) { testFieldsSurvive(t, size) })
	}
}

func testFieldsSurvive(t *testing.T, size int) {
	released := harness.ReleasedBroker(t, harness.LastRelease)
	current, err := harness.Binary()
	mustAll(t, err)
	s := &sites{t: t, size: size, binary: released, security: harness.NewSecurity(t)}
	never := func(fate) string { return "" }

	origin := s.start(nil)
	s.writeFields(origin.Broker(0))
	shown := shownFields(t, origin.Broker(0))
	s.binary = current
	s.restart(origin)
	s.command(origin, "cluster", "upgrade")
	for _, b := range origin.Live() {
		wantLevel(t, b, int(topology.LatestLevel))
	}
	shown.compare(t, "an upgrade", shownFields(t, origin.Broker(0)), never)

	want := storedFields(t, origin.Broker(0))
	want.checkComplete(t)
	s.restart(origin)
	want.compare(t, "a restart", storedFields(t, origin.Broker(0)), never)

	s.command(origin, "backups", "create")
	standby := s.failOver(origin)
	want.compare(t, "a failover", storedFields(t, standby.Broker(0)), func(f fate) string { return f.link })
	checkCopiedJobs(t, standby.Broker(0))
	s.kill(standby)

	restored := origin
	for _, step := range []string{"one restore", "two restores"} {
		store := restored.store
		restored = s.start(nil)
		s.command(restored, "restore", "--from", store, "--yes")
		want.compare(t, step, storedFields(t, restored.Broker(0)), func(f fate) string { return f.restore })
		s.command(restored, "backups", "create")
		checkCopiedJobs(t, restored.Broker(0))
		s.kill(restored)
	}
}

// sites starts clusters that share their credentials.
type sites struct {
	t        *testing.T
	size     int
	binary   string
	security *harness.Security
}

type site struct {
	*harness.Cluster
	store string // of its backups
}

func (s *sites) file(text string) string {
	path := filepath.Join(s.t.TempDir(), "file")
	mustAll(s.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (s *sites) start(settings map[string]string) site {
	// The queue that names the webhook is paused and has no jobs.
	const webhooks = "webhooks: [{name: hook, url: %q, secret-file: %q, queues: ['*'], topics: ['*']}]"
	receiver := httptest.NewServer(http.NotFoundHandler())
	s.t.Cleanup(receiver.Close)
	secret := s.file("whsec_dGhlIGZpcnN0IHRlc3Qgc2lnbmluZyBrZXk=")
	store := "file://" + filepath.ToSlash(s.t.TempDir())
	env := map[string]string{
		"SKEIN_ARCHIVE_URL":     store,
		"SKEIN_BACKUP_INTERVAL": "1h",
		"SKEIN_KAFKA_PORT":      fmt.Sprint(harness.KafkaPort),
		"SKEIN_WEBHOOKS_FILE":   s.file(fmt.Sprintf(webhooks, receiver.URL, secret)),
	}
	maps.Copy(env, settings)
	useBinary := func(_ int, o *harness.Options) { o.Binary = s.binary }
	return site{harness.StartCluster(s.t, harness.ClusterOptions{Size: s.size, Env: env, Security: s.security, Prepare: useBinary}), store}
}

func (s *sites) kill(c site) {
	for i := range s.size {
		c.Kill(i)
	}
}

func (s *sites) restart(c site) {
	s.kill(c)
	c.StartAll(s.t)
	c.WaitServing(s.t, settle)
	c.WaitWhole(s.t, settle)
}

func (s *sites) command(c site, args ...string) string {
	s.t.Helper()
	return run(s.t, "", s.binary, append(args, cliFlags(c.Cluster, s.security)...)...)
}

// failOver kills the primary, and returns its standby. The link has only the documented permissions.
func (s *sites) failOver(primary site) site {
	const link = "links: [{name: main, servers: %q, http-servers: %q, topics: '*', jobs: true, acls: false, schema-registry: false," +
		" tls: {ca-file: %q}, sasl: {mechanism: SCRAM-SHA-256, username: standby, password: standby-password}}]"
	b := primary.Broker(0)
	file := s.file(fmt.Sprintf(link, b.Addr(harness.KafkaPort), b.URL(port, ""), s.security.CAFile))
	checked := s.command(primary, "link", "check", "--file", file)
	for _, want := range []string{"4 queues, including progress, and 3 schedules", "the webhook hook", "remote.storage.enable"} {
		if !strings.Contains(checked, want) {
			s.t.Errorf("link check does not mention %q:\n%s", want, checked)
		}
	}

	standby := s.start(map[string]string{"SKEIN_LINKS_FILE": file})
	harness.Eventually(s.t, settle, "the standby has caught up", func() bool {
		var links []report.Link
		standby.Broker(0).MustJSON(s.t, &links, "GET", port, "/v1/links", "")
		return !links[0].Sync.Jobs.IsZero() && !slices.ContainsFunc(links[0].Topics, lags)
	})
	s.command(standby, "link", "sync", "main")
	status := s.command(standby, "link", "status")
	s.kill(primary)
	outcome := s.command(standby, "link", "failover", "main", "--yes")
	if !strings.Contains(status, "Progress of queues copied") || !strings.Contains(outcome, "queues resume as of") {
		s.t.Errorf("the age of the progress is not stated:\n%s%s", status, outcome)
	}
	return standby
}

func lags(t report.Topic) bool {
	offsets, known := t.Lag()
	return offsets > 0 || !known
}

func (s *sites) writeFields(b *harness.Broker) {
	t := s.t
	addUser(t, b, "standby", "standby-password", `{"principal":"standby","resource":"topic","name":"*","operation":"read"},
		{"principal":"standby","resource":"group","name":"*","operation":"describe"},
		{"principal":"standby","resource":"cluster","operation":"describe"}`)
	b.CreateTopic(t, "full", 3, `{"retentionMs":7200000,"retentionBytes":9000000,"maxRecordBytes":5000,"segmentBytes":2000000,
		"segmentMs":60000,"partitioner":"murmur2","cleanupPolicy":"delete","deleteRetentionMs":1234,"minCompactionLagMs":2345,
		"timestampType":"LogAppendTime","retainUnsettled":true,"remoteStorage":true,"localRetentionMs":3600000,"localRetentionBytes":4000000}`)
	for _, topic := range []string{"jobs", "ticks", "dlq.workers"} {
		b.CreateTopic(t, topic, 1, "")
	}
	s.writeKafkaConfigs(b)
	b.Must(t, 201, "PATCH", port, "/v1/queues/shared", `{"topics":["full"]}`)
	b.Must(t, 201, "PUT", port, "/v1/queues/full", `{"topics":["full"],"from":"1h","lease":"7s","maxDeliveries":8,"maxLeased":9,
		"retryDelay":"2s","retryDelayMax":"3s","deadLetterTopic":"letters","delays":false,"filter":["a=b"],"push":"hook",
		"paused":true,"maxPerKey":4,"maxRate":"5/1s"}`)
	var key sqstest.Key
	mustAll(t, json.Unmarshal([]byte(b.Must(t, 201, "POST", port, "/v1/tokens", `{"sqs":true,"ttl":"1h"}`).Body), &key))
	callSQS(t, b, &key, 200, "CreateQueue", `{"QueueName":"`+sqsQueue+`","Attributes":{"FifoQueue":"true","MaximumMessageSize":"4096"},"tags":{"a":"b"}}`)

	// This queue has a dead job, and a topic that does not exist.
	var jobs []receivedJob
	b.Must(t, 200, "POST", port, "/v1/topic/jobs/messages", `"dead"`)
	b.MustJSON(t, &jobs, "POST", port, "/v1/queues/workers/receive?topic=urgent&topic=jobs&wait=20s", "")
	b.Must(t, 204, "POST", port, "/v1/queues/workers/nack?dead=true&receipt="+jobs[0].Receipt, "")
	wantBody(t, b, "/v1/queues/workers/dead-letters", "jobs:0:0")
	wantBody(t, b, "/v1/queues/workers", `"topics":["jobs","urgent"]`)

	b.Must(t, 201, "PUT", port, "/v1/schedules/cron", `{"topic":"ticks","value":1,"cron":"0 3 * * *","timeZone":"Europe/Berlin","paused":true}`)
	b.Must(t, 201, "PUT", port, "/v1/schedules/every", `{"topic":"ticks","key":"k","value":2,"headers":[["a","b"]],"every":"1s"}`)
	wantBody(t, b, "/v1/schedules/every", "lastJobId")
	b.Must(t, 200, "PATCH", port, "/v1/schedules/every", `{"paused":true}`)
	writeLevel7Fields(t, b)
}

// writeKafkaConfigs sets a config of the topic "full", and one of the share group "shared".
func (s *sites) writeKafkaConfigs(b *harness.Broker) {
	t := s.t
	login := scram.Auth{User: "admin", Pass: s.security.AdminPassword}.AsSha256Mechanism()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.DialTLSConfig(s.security.ClientTLS(t, "")), kgo.SASL(login))
	mustAll(t, err)
	defer cl.Close()
	type configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "full", Configs: configs{{Name: "compression.type", Value: new("zstd")}}},
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "shared", Configs: configs{{Name: "share.auto.offset.reset", Value: new("earliest")}}},
	}
	response, err := request.RequestWith(t.Context(), cl)
	mustAll(t, err)
	for _, r := range response.Resources {
		mustAll(t, kerr.ErrorForCode(r.ErrorCode))
	}
}

func writeLevel7Fields(t *testing.T, b *harness.Broker) {
	const schedule = "/v1/schedules/skipping"
	b.Must(t, 200, "PATCH", port, "/v1/queues/shared", `{"topics":["full","ticks"]}`) // it finishes no job
	b.Must(t, 201, "PUT", port, schedule, `{"topic":"ticks","value":3,"every":"1s","skipIfUnfinished":true}`)
	wantBody(t, b, schedule, "lastSkipped")
	b.Must(t, 200, "PATCH", port, schedule, `{"paused":true}`)
	b.Must(t, 202, "POST", port, schedule+"/run", "")
	wantBody(t, b, schedule+"?outcomes=true", `"manual":true`)
}

// checkCopiedJobs checks what refers to the ids of topics, which a copy changes.
func checkCopiedJobs(t *testing.T, b *harness.Broker) {
	t.Helper()
	wantBody(t, b, "/v1/queues/"+sqsQueue, `"ownedTopic":"`+b.Topic(t, sqsQueue).ID+`"`)
	wantBody(t, b, "/v1/queues/workers/jobs/jobs:0:0", `"state":"dead"`)
	result := b.Must(t, 200, "POST", port, "/v1/queues/workers/dead-letters/retry?all=true", "").Body
	if !strings.Contains(result, `"retried":1`) {
		t.Errorf("the dead letter was not retried: %s", result)
	}
}

// values holds the JSON values of the table's fields.
type values map[fieldOf]any

type fieldOf struct{ path, owner string }

func (v values) add(object, owner string, decoded map[string]any) {
	for name, value := range decoded {
		path := object + "." + name
		_, isListed := fields[path]
		switch {
		case path == "topic.config.kafka": // one by one, because a link adds those that the topic inherits
			for config, text := range value.(map[string]any) {
				v[fieldOf{path, owner + "/" + config}] = text
			}
		case isListed:
			v[fieldOf{path, owner}] = value
		case objects[path] != nil:
			v.add(path, owner, value.(map[string]any))
		}
	}
}

func (v values) get(t *testing.T, b *harness.Broker, object string, names ...string) {
	for _, name := range names {
		var decoded map[string]any
		b.MustJSON(t, &decoded, "GET", port, "/v1/"+object+"s/"+name, "")
		v.add(object, name, decoded)
	}
}

// shownFields reads the fields that the last release shows.
func shownFields(t *testing.T, b *harness.Broker) values {
	v := values{}
	v.get(t, b, "topic", "full")
	v.get(t, b, "queue", "full", "shared", "workers", sqsQueue)
	v.get(t, b, "schedule", "cron", "every", "skipping")
	return v
}

func storedFields(t *testing.T, b *harness.Broker) values {
	v := values{}
	v.get(t, b, "topic", "full")
	var stored struct {
		Buckets []struct{ Queues, Schedules []map[string]any }
	}
	b.MustJSON(t, &stored, "POST", port, "/v1/standby/export", `{"part":"jobs","topics":["full","jobs","ticks","`+sqsQueue+`"]}`)
	for _, bucket := range stored.Buckets {
		for _, q := range bucket.Queues {
			v.add("queue", q["name"].(string), q)
		}
		for _, s := range bucket.Schedules {
			v.add("schedule", s["name"].(string), s)
		}
	}
	return v
}

func (v values) checkComplete(t *testing.T) {
	isSet := map[string]bool{}
	for field, value := range v {
		isZero := slices.Contains([]string{"<nil>", "", "0", "0s", "false", "[]", "map[]"}, fmt.Sprint(value))
		isSet[field.path] = isSet[field.path] || !isZero
	}
	for path, f := range fields {
		isCarried := f.restore == "" || f.link == ""
		if isCarried && !isSet[path] {
			t.Errorf("the data set gives %s no value", path)
		}
	}
}

func (v values) compare(t *testing.T, step string, got values, whyLeftOut func(fate) string) {
	t.Helper()
	for field, want := range v {
		if whyLeftOut(fields[field.path]) == "" && !reflect.DeepEqual(got[field], want) {
			t.Errorf("after %s, %s of %q is %v, want %v", step, field.path, field.owner, got[field], want)
		}
	}
}
