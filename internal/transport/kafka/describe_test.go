//go:build integration

package kafka_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDescribeTopicPartitionsPages(t *testing.T) {
	t.Parallel()
	cl := newClient(t, nodetest.Start(t))
	var want []string
	for _, name := range []string{"a", "b", "c"} {
		request[*kmsg.MetadataResponse](t, cl, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}, AllowAutoTopicCreation: true})
	}
	for _, topic := range request[*kmsg.MetadataResponse](t, cl, &kmsg.MetadataRequest{}).Topics {
		for _, p := range topic.Partitions {
			want = append(want, fmt.Sprintf("%s/%02d", *topic.Topic, p.Partition))
		}
	}
	slices.Sort(want)
	for _, limit := range []int32{0, 5, 12, 2000} {
		var got []string
		for req := (&kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit}); len(got) <= len(want); {
			resp := request[*kmsg.DescribeTopicPartitionsResponse](t, cl, req)
			for _, topic := range resp.Topics {
				for _, p := range topic.Partitions {
					got = append(got, fmt.Sprintf("%s/%02d", *topic.Topic, p.Partition))
				}
			}
			if req.Cursor = (*kmsg.DescribeTopicPartitionsRequestCursor)(resp.NextCursor); req.Cursor == nil {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("pages of %d: got %v, want %v", limit, got, want)
		}
	}
}

func TestDescribeProducers(t *testing.T) {
	t.Parallel()
	cl := newClient(t, nodetest.Start(t))
	createWith(t, cl, "t")
	for sequence := range int32(2) {
		wantProduced(t, cl, "t", batchFrom(7, 3, sequence, recordbatch.Record{}), nil)
	}
	got := request[*kmsg.DescribeProducersResponse](t, cl, &kmsg.DescribeProducersRequest{
		Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0, 0, 99}}},
	}).Topics[0].Partitions
	if len(got) != 2 || len(got[0].ActiveProducers) != 1 || got[1].ErrorCode != kerr.UnknownTopicOrPartition.Code {
		t.Fatalf("got %+v", got)
	}
	if p := got[0].ActiveProducers[0]; p.ProducerID != 7 || p.ProducerEpoch != 3 || p.LastSequence != 1 {
		t.Errorf("got %+v", p)
	}
}
