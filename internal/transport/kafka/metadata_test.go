//go:build integration

package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestMetadata(t *testing.T) {
	t.Parallel()
	cl := newClient(t, nodetest.Start(t))
	describe := func(topic kmsg.MetadataRequestTopic, create bool, want error) kmsg.MetadataResponseTopic {
		t.Helper()
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{topic, topic}, AllowAutoTopicCreation: create}
		got := request[*kmsg.MetadataResponse](t, cl, req).Topics
		if len(got) != 1 || kerr.ErrorForCode(got[0].ErrorCode) != want {
			t.Fatalf("got %+v, want one topic with error %v", got, want)
		}
		return got[0]
	}
	named := func(name string) kmsg.MetadataRequestTopic { return kmsg.MetadataRequestTopic{Topic: &name} }

	describe(named("orders"), false, kerr.UnknownTopicOrPartition)
	describe(named("no spaces"), true, kerr.InvalidTopicException)
	describe(named("__transaction_state"), true, kerr.InvalidTopicException)
	describe(named("__transaction_state"), false, kerr.UnknownTopicOrPartition)
	describe(named("__topics"), false, kerr.InvalidTopicException)
	describe(kmsg.MetadataRequestTopic{TopicID: [16]byte{1}}, true, kerr.UnknownTopicID)

	created := describe(named("orders"), true, nil)
	byID := describe(kmsg.MetadataRequestTopic{TopicID: created.TopicID}, false, nil)
	if last := byID.Partitions[11]; *byID.Topic != "orders" || last.Partition != 11 || last.Leader != 0 || last.LeaderEpoch != 1 || len(last.ISR) != 1 {
		t.Errorf("got %+v", byID)
	}
	for want, topics := range map[int][]kmsg.MetadataRequestTopic{0: {}, 2: nil} { // with __consumer_offsets
		if got := request[*kmsg.MetadataResponse](t, cl, &kmsg.MetadataRequest{Topics: topics}).Topics; len(got) != want {
			t.Errorf("%#v selects %d topics, want %d", topics, len(got), want)
		}
	}
}

func TestZoneIsReportedInLowerCase(t *testing.T) {
	t.Parallel()
	cl := newClient(t, nodetest.Start(t, "--zone=EU-1a"))
	broker := request[*kmsg.MetadataResponse](t, cl, kmsg.NewPtrMetadataRequest()).Brokers[0]
	if broker.Rack == nil || *broker.Rack != "eu-1a" {
		t.Errorf("broker = %+v, want rack eu-1a", broker)
	}
}
