package kafka

import (
	"bytes"
	"strings"
	"testing"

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

func TestLongConfigValueIsEncodedWhole(t *testing.T) {
	value := strings.Repeat("m", 1<<20)
	resources := []kmsg.DescribeConfigsResponseResource{{Configs: []configEntry{{Name: "margins", Value: &value}}}}
	sent := configsResponse{kmsg.DescribeConfigsResponse{Version: 4, Resources: resources}}

	got := kmsg.DescribeConfigsResponse{Version: 4}
	if err := got.ReadFrom(sent.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	if read := *got.Resources[0].Configs[0].Value; read != value {
		t.Errorf("read %d bytes, want %d", len(read), len(value))
	}
}
