//go:build integration || kafka

package links

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
)

// topicSettings has a value other than the default for each field of a topic's config. leftOutAs is
// the name under which a link lists a setting that it does not copy.
var topicSettings = map[string]struct{ value, leftOutAs string }{
	"retentionMs":         {value: "7200000"},
	"retentionBytes":      {value: "9000000"},
	"maxRecordBytes":      {value: "5000"},
	"segmentBytes":        {value: "2000000"},
	"segmentMs":           {value: "60000"},
	"partitioner":         {value: `"murmur2"`},
	"cleanupPolicy":       {value: `"none"`},
	"deleteRetentionMs":   {value: "1234"},
	"minCompactionLagMs":  {value: "2345"},
	"timestampType":       {value: `"LogAppendTime"`},
	"retainUnsettled":     {value: "true"},
	"keepKeyOrder":        {value: "true"},
	"remoteStorage":       {value: "false", leftOutAs: "remote.storage.enable"},
	"localRetentionMs":    {value: "3600000", leftOutAs: "local.retention.ms"},
	"localRetentionBytes": {value: "4000000", leftOutAs: "local.retention.bytes"},
}

func TestEachTopicSettingIsCopiedOrListed(t *testing.T) {
	t.Parallel()
	config := map[string]json.RawMessage{}
	for field := range reflect.TypeFor[topology.TopicConfig]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "kafka" { // set below, through the Kafka port
			continue
		}
		setting, ok := topicSettings[name]
		if !ok {
			t.Fatalf("topicSettings lacks %s", name)
		}
		config[name] = json.RawMessage(setting.value)
	}
	encoded, err := json.Marshal(config)
	must(t, err)
	source := nodetest.Start(t)
	source.Do("POST /v1/topics", fmt.Sprintf(`{"name":"t","partitions":1,"config":%s}`, encoded), nil)
	codec := []kadm.AlterConfig{{Name: "compression.type", Value: new("zstd")}}
	_, err = kadm.NewClient(connect(t, source.KafkaAddr)).AlterTopicConfigs(t.Context(), codec, "t")
	must(t, err)

	b := startTarget(t, source.KafkaAddr, "")
	b.expect("", "sync", "old")
	checked := b.link("check", "--file", b.file)
	var mirror struct{ Config map[string]json.RawMessage }
	b.Do("GET /v1/topics/t", "", &mirror)
	for name, setting := range topicSettings {
		copied := string(mirror.Config[name]) == setting.value
		listed := setting.leftOutAs != "" && strings.Contains(checked, "config "+setting.leftOutAs+"=")
		if copied == listed {
			t.Errorf("%s is %s at the source and %s at the mirror; the check says:\n%s", name, setting.value, mirror.Config[name], checked)
		}
	}
	if got := b.topic().Config.KafkaConfigs()["compression.type"]; got != "zstd" {
		t.Errorf("compression.type is %q", got)
	}

	source.Do("PATCH /v1/topics/t", `{"config":{"retainUnsettled":false}}`, nil)
	b.expect("", "sync", "old")
	if b.topic().Config.RetainsUnsettled() {
		t.Error("the mirror keeps retainUnsettled after the source has dropped it")
	}
}

// Only a default age waits for groups, so a mirror must not turn one into its own limit without need.
func TestMirrorInheritsAnAgeThatIsTheDefaultHere(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	source := nodetest.Start(t)
	source.Create("t", 1)
	b := startTarget(t, source.KafkaAddr, "")
	b.expect("", "sync", "old")
	if c := b.topic().Config; c.RetentionMS != nil || c.DeleteRetentionMS != nil {
		t.Errorf("the mirror has its own ages: %v, %v", c.RetentionMS, c.DeleteRetentionMS)
	}

	source.Do("PATCH /v1/topics/t", `{"config":{"retentionMs":"7d"}}`, nil)
	b.expect("", "sync", "old")
	if b.topic().Config.RetentionMS == nil {
		t.Error("the mirror lacks the source's own limit")
	}
}

func TestMirrorOfKafkaKeepsItsOwnRetainUnsettled(t *testing.T) {
	t.Parallel()
	fake, _ := startFake(t)
	b := startTarget(t, fake.ListenAddrs()[0], "")
	b.expect("", "sync", "old")
	b.Do("PATCH /v1/topics/t", `{"config":{"retainUnsettled":true}}`, nil)
	b.expect("", "sync", "old")
	if !b.topic().Config.RetainsUnsettled() {
		t.Error("the link removed retainUnsettled")
	}
}

// The jobs are past both limits of retention, and more than a producer could add.
func TestFailoverKeepsUnsettledJobs(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	const jobs = 100
	source := nodetest.Start(t)
	source.Create("t", 1)
	for range jobs {
		source.Add("t", 0, client.Record{Value: make([]byte, 100<<10)})
	}
	source.Do("PATCH /v1/topics/t", `{"config":{"retainUnsettled":true,"retentionMs":1000,"retentionBytes":1}}`, nil)
	b := startTarget(t, source.KafkaAddr, "")
	b.awaitPartition("all jobs", func(p report.Partition) bool { return p.End == jobs })
	source.Stop()
	b.expect("loses 0 known offsets", "failover", "old", "--yes")

	b.Do("PUT /v1/queues/workers", `{"topics":["t"]}`, nil)
	var queue struct{ Partitions []topology.QueuePartition }
	nodetest.Await(t, "retention waits for the queue", func() bool {
		b.Do("GET /v1/queues/workers", "", &queue)
		return len(queue.Partitions) == 1 && queue.Partitions[0].Retaining
	})
	if got := len(b.Stored("t", 0)); got != jobs {
		t.Errorf("%d of %d jobs are left", got, jobs)
	}
}
