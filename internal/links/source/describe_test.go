package source

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The source has the config by which Skein is recognized, and reports no supported feature level.
func TestOutdatedSkeinSourceIsOneProblem(t *testing.T) {
	brokers, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	defer brokers.Close()
	brokers.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: "partitioner", Value: new("murmur2")}},
		}}
		return resp, nil, true
	})
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	address := brokers.ListenAddrs()[0]
	links, err := parse([]byte("links:\n- {name: x, servers: '"+address+"', http-servers: '"+address+"', topics: t, groups: '*', jobs: true, acls: false}"), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	s := &Source{Link: links[0], Client: client, Admin: kadm.NewClient(client)}
	s.convert.Configs = func(_, _ map[string]string) (topology.TopicConfig, map[string]string) {
		return topology.TopicConfig{}, nil
	}

	d, err := s.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(d.Problems) != 1 || !strings.Contains(d.Problems[0], "broker cluster upgrade") || len(d.Topics) != 1 || d.Jobs != nil {
		t.Errorf("problems %q, topics %+v, jobs %+v; want one problem, and only the topic", d.Problems, d.Topics, d.Jobs)
	}
}

// A standby is upgraded before its primary, which may run release 0.10.0 at level 8.
func TestSourceHasAnExportFromLevel8(t *testing.T) {
	for level, want := range map[int16]bool{7: false, 8: true, 9: true} {
		feature := kmsg.ApiVersionsResponseFinalizedFeature{Name: topology.KafkaLevelFeature, MaxVersionLevel: level}
		d := Description{apis: &kmsg.ApiVersionsResponse{FinalizedFeatures: []kmsg.ApiVersionsResponseFinalizedFeature{feature}}}
		if got := d.IsSupportedSkein(); got != want {
			t.Errorf("at level %d: got %t, want %t", level, got, want)
		}
	}
}
