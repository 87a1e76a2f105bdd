//go:build integration || cluster

package backups

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRestoreKeepsKafkaGroupConfigsAndBinaryMetadata(t *testing.T) {
	const setting, metadata = "consumer.session.timeout.ms", "\xff\x00\xc3"
	groups := []string{"with-offsets", "without"}
	b := start(t)
	b.Create("t", 1)
	source, offsets := b.kafka(), kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: "t", LeaderEpoch: -1, Metadata: metadata})
	b.must(kadm.NewClient(source).CommitAllOffsets(t.Context(), groups[0], offsets))
	for _, group := range groups {
		alter := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: setting, Value: new("50000")}},
		}}}
		altered, err := alter.RequestWith(t.Context(), source)
		b.must(err)
		b.must(kerr.ErrorForCode(altered.Resources[0].ErrorCode))
	}
	b.next()

	target := backedUp{Broker: nodetest.Start(t), t: t}
	api, err := apiclient.New(apiclient.Config{Brokers: target.URL, Timeout: time.Minute})
	b.must(err)
	defer api.Close()
	plan, err := restore.NewPlan(t.Context(), b.store, restore.Request{}, restore.Target{})
	b.must(err)
	b.must((&restore.Run{Plan: plan, Store: b.store, Client: api, Patience: time.Minute, Warn: func(text string) { t.Error(text) }}).Do(t.Context()))

	restored := target.kafka()
	fetched, err := kadm.NewClient(restored).FetchOffsets(t.Context(), groups[0])
	if o, _ := fetched.Lookup("t", 0); err != nil || o.Metadata != metadata {
		t.Errorf("metadata %q, %v", o.Metadata, err)
	}
	for _, group := range groups {
		describe := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, ConfigNames: []string{setting},
		}}}
		described, err := describe.RequestWith(t.Context(), restored)
		b.must(err)
		if configs := described.Resources[0].Configs; len(configs) != 1 || *configs[0].Value != "50000" {
			t.Errorf("group %s has the configs %+v", group, configs)
		}
	}
}
