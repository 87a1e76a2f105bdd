//go:build integration

package kafka_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// configClient changes and describes the configs of topic "t".
type configClient struct {
	t  *testing.T
	b  *nodetest.Broker
	cl *kgo.Client
}

func newConfigClient(t *testing.T, flags ...string) configClient {
	b := nodetest.Start(t, append([]string{"--flush=always"}, flags...)...)
	b.Create("t", 1)
	return configClient{t, b, newClient(t, b)}
}

// alter sets each NAME=VALUE and deletes each NAME.
func (c configClient) alter(configs ...string) error {
	var changes []kadm.AlterConfig
	for _, config := range configs {
		if name, value, ok := strings.Cut(config, "="); ok {
			changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
		} else {
			changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
		}
	}
	got, err := kadm.NewClient(c.cl).AlterTopicConfigs(c.t.Context(), changes, "t")
	if err != nil {
		c.t.Fatal(err)
	}
	return got[0].Err
}

func (c configClient) describe(topic string) map[string]*string {
	got, err := kadm.NewClient(c.cl).DescribeTopicConfigs(c.t.Context(), topic)
	if err != nil {
		c.t.Fatal(err)
	}
	values := map[string]*string{}
	for _, config := range got[0].Configs {
		values[config.Key] = config.Value
	}
	return values
}

func (c configClient) want(config string) {
	c.t.Helper()
	name, value, _ := strings.Cut(config, "=")
	if got := *cmp.Or(c.describe("t")[name], new("missing")); got != value {
		c.t.Errorf("%s reads back as %q", config, got)
	}
}

func TestConfigsReadBackOrAreRejected(t *testing.T) {
	t.Parallel()
	c := newConfigClient(t)
	for _, config := range strings.Fields(`cleanup.policy=delete,compact cleanup.policy= retention.ms=0 retention.ms=9223372036854775807
		retention.ms=+5 retention.bytes=-2 segment.ms=100 max.message.bytes=0 max.message.bytes=2147483647 flush.messages=1
		min.cleanable.dirty.ratio=0.010 max.compaction.lag.ms=5000 remote.copy.lag.ms=7 message.format.version=3.0-IV1
		leader.replication.throttled.replicas=0:1,1:2 preallocate=TRUE segment.bytes=1024 message.format.version=2.8-IV1`) {
		wantAdminError(t, config, c.alter(config), nil)
		c.want(config)
	}
	for _, config := range strings.Fields(`cleanup.policy=none cleanup.policy=Compact cleanup.policy=compact, segment.bytes=13 segment.ms=0
		max.message.bytes=2147483648 min.insync.replicas=0 min.cleanable.dirty.ratio=5 min.cleanable.dirty.ratio=NaN remote.storage.enable=true
		max.compaction.lag.ms=0 min.compaction.lag.ms=5001 compression.gzip.level=0 leader.replication.throttled.replicas=a
		message.timestamp.after.max.ms=-1 log.retention.ms=1 added.later.enable=true`) {
		wantAdminError(t, config, c.alter(config), kerr.InvalidConfig)
	}
}

func TestFlushConfigsNeedTheFlushPolicy(t *testing.T) {
	t.Parallel()
	c := newConfigClient(t, "--flush=interval", "--flush-interval=200ms")
	for config, want := range map[string]error{
		"flush.messages=1": kerr.InvalidConfig, "flush.ms=199": kerr.InvalidConfig, "flush.ms=200": nil, "flush.messages=9223372036854775807": nil,
	} {
		wantAdminError(t, config, c.alter(config), want)
	}
}

func TestConfigsOfALaterKafka(t *testing.T) {
	t.Parallel()
	c := newConfigClient(t)
	listing := c.describe("t")
	delete(listing, "partitioner")
	delete(listing, "retention.ms")
	defaults := slices.Collect(maps.Keys(listing)) // MirrorMaker deletes the configs that the source does not set
	wantAdminError(t, "sync", c.alter(append(defaults, "retention.ms=-1", "added.later.enable=true", "added.later.ms")...), nil)
	c.want("retention.ms=-1")
	c.want("added.later.enable=true")
	wantAdminError(t, "typo in a listing", c.alter(append(defaults, "retension.ms=1")...), kerr.InvalidConfig)
	wantAdminError(t, "delete", c.alter("added.later.enable", "never.set"), nil)
	c.want("added.later.enable=missing")

	listing["added.later.ms"] = new("5")
	admin := kadm.NewClient(c.cl)
	_, err := admin.CreateTopic(t.Context(), 1, 1, listing, "copy")
	if got := c.describe("copy")["added.later.ms"]; err != nil || got == nil {
		t.Fatalf("creating a topic from a full listing: %v, %v", got, err)
	}
	if _, err := admin.AlterTopicConfigsState(t.Context(), nil, "copy"); err != nil || c.describe("copy")["added.later.ms"] != nil {
		t.Errorf("AlterConfigs kept an unknown config: %v", err)
	}
	for i := range 100 {
		listing[fmt.Sprint("added.later.", i)] = new("1")
	}
	_, err = admin.CreateTopic(t.Context(), 1, 1, listing, "many")
	wantAdminError(t, "too many", err, kerr.InvalidConfig)
}

func TestHTTPAndKafkaViewsAgree(t *testing.T) {
	t.Parallel()
	c := newConfigClient(t)
	wantAdminError(t, "set", c.alter("retention.ms=0", "cleanup.policy=", "max.message.bytes=2147483647"), nil)
	var before, after core.TopicInfo
	c.b.Do("GET /v1/topics/t", "", &before)
	if config := before.Config; *config.RetentionMS != 1 || config.Deletes() || config.Compacts() || *config.MaxRecordBytes != 1<<31-1 {
		t.Errorf("HTTP view: %+v", config)
	}
	c.b.Do("PATCH /v1/topics/t", `{"config":{"retentionMs":1,"cleanupPolicy":null,"segmentBytes":65536}}`, &after)
	for _, config := range []string{"retention.ms=1", "cleanup.policy=delete", "max.message.bytes=2147483647", "segment.bytes=65536"} {
		c.want(config)
	}
	if texts := after.Config.KafkaConfigs(); len(texts) != 1 {
		t.Errorf("replaced values are still listed: %v", texts)
	}
	wantAdminError(t, "writing back a value below Kafka's range", c.alter("segment.bytes=65536"), nil)
}

func TestOtherConfigResources(t *testing.T) {
	t.Parallel()
	c := newConfigClient(t, "--group-retention=90s")
	resp := request[*kmsg.DescribeConfigsResponse](t, c.cl, &kmsg.DescribeConfigsRequest{IncludeDocumentation: true, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}, {ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "0"},
		{ResourceType: kmsg.ConfigResourceTypeBrokerLogger, ResourceName: "0"}, {ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g"},
		{ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: "m"},
	}})
	values := map[string]string{}
	for _, r := range resp.Resources {
		wantAdminError(t, r.ResourceType.String(), kerr.ErrorForCode(r.ErrorCode), nil)
		for _, e := range r.Configs {
			if values[e.Name] = *e.Value; e.Documentation == nil || *e.Documentation == "" {
				t.Errorf("%s has no documentation", e.Name)
			}
		}
	}
	for name, want := range map[string]string{
		"log.retention.hours": "168", "offsets.retention.minutes": "2", "group.max.session.timeout.ms": "1800000", "listeners": "PLAINTEXT://" + c.b.KafkaAddr,
	} {
		if values[name] != want {
			t.Errorf("%s=%s, want %s", name, values[name], want)
		}
	}
	var listed []string
	for _, r := range request[*kmsg.ListConfigResourcesResponse](t, c.cl, &kmsg.ListConfigResourcesRequest{}).ConfigResources {
		listed = append(listed, fmt.Sprint(r.Type, ":", r.Name))
	}
	if want := []string{"4:0", "8:0", "2:t"}; !slices.Equal(listed, want) {
		t.Errorf("config resources %v, want %v", listed, want)
	}
}
