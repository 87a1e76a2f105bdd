package kafka

import (
	"bytes"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestConfigsEncodingMatchesKmsg(t *testing.T) {
	synonyms := []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
		{Name: "log.retention.ms", Value: new("2"), Source: kmsg.ConfigSourceStaticBrokerConfig},
		{Name: "log.retention.hours", Source: kmsg.ConfigSourceDefaultConfig},
	}
	resources := []kmsg.DescribeConfigsResponseResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", Configs: []configEntry{
			{
				Name: "retention.ms", Value: new("1"), Source: kmsg.ConfigSourceDynamicTopicConfig,
				ConfigSynonyms: synonyms, ConfigType: kmsg.ConfigTypeLong, Documentation: new("text"),
			},
			{Name: "empty", Value: new(""), ReadOnly: true},
			{Name: "secret", IsSensitive: true},
		}},
		{ResourceType: kmsg.ConfigResourceTypeBroker, ErrorCode: 42, ErrorMessage: new("invalid")},
	}
	for version := range int16(5) {
		want := kmsg.DescribeConfigsResponse{Version: version, ThrottleMillis: 7, Resources: resources}
		got := &configsResponse{want}
		encoded := want.AppendTo(nil)
		if !bytes.Equal(got.AppendTo(nil), encoded) {
			t.Errorf("version %d differs", version)
		}
		if size := responseSize(got); size < len(encoded) {
			t.Errorf("version %d has %d bytes, but is estimated at %d", version, len(encoded), size)
		}
	}
}

// oneTopic is a catalog that returns its topic for any name.
type oneTopic struct {
	core.Fetcher
	topic topology.Topic
}

func (f oneTopic) FindTopic(context.Context, core.Caller, string) (topology.Topic, error) {
	return f.topic, nil
}

func TestLinkGetsTheMarginsOfAWideTopic(t *testing.T) {
	const partitions = 12_288
	margins := slices.Repeat([]topology.Margins{{{1, 2_000_000_001}}}, partitions)
	topic := topology.Topic{Name: "wide", Partitions: partitions, Margins: &margins}
	cfg := &Config{Core: core.Broker{Fetcher: oneTopic{topic: topic}}, Cluster: degradedCluster{}}
	cfg.TopicDefaults.Config = func() topology.TopicConfig { return topology.TopicConfig{MaxRecordBytes: new(1 << 20)} }
	c := &call{session: &session{software: topology.LinkSoftware}, cfg: cfg}
	resource := kmsg.DescribeConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic.Name, ConfigNames: []string{topology.MarginsConfig},
	}
	sent := describeConfigs(t.Context(), c, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{resource}})
	sent.SetVersion(4)

	received := kmsg.DescribeConfigsResponse{Version: 4}
	if err := received.ReadFrom(sent.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	var got []topology.Margins
	if err := json.Unmarshal([]byte(*received.Resources[0].Configs[0].Value), &got); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, margins) {
		t.Errorf("got other margins, of %d partitions", len(got))
	}
}
