//go:build integration

package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func deleteBefore(t *testing.T, cl *kgo.Client, topic string, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
	t.Helper()
	return request[*kmsg.DeleteRecordsResponse](t, cl, &kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}},
	}}}).Topics[0].Partitions[0]
}

func TestDeleteRecordsWithinABatch(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	dir := "--data-dir=" + t.TempDir()
	b := nodetest.Start(t, dir)
	b.Create("t", 1)
	b.Create("empty", 1)
	b.Do("POST /v1/topics", `{"name":"compacted","config":{"cleanupPolicy":"compact"}}`, nil)
	postLines(t, b, "t", "0\n1\n2\n3\n4", "")
	cl := newClient(t, b)
	for _, tc := range []struct {
		topic         string
		offset, start int64
		err           error
	}{
		{"t", 3, 3, nil},
		{"t", 1, 3, nil},
		{"t", 6, -1, kerr.OffsetOutOfRange},
		{"t", -2, -1, kerr.OffsetOutOfRange},
		{"empty", -1, 0, nil},
		{"compacted", 0, -1, kerr.PolicyViolation},
		{"__topics", 0, -1, kerr.UnknownTopicOrPartition},
	} {
		if got := deleteBefore(t, cl, tc.topic, tc.offset); got.LowWatermark != tc.start || kerr.ErrorForCode(got.ErrorCode) != tc.err {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}

	b.Stop()
	b = nodetest.Start(t, dir)
	cl = newClient(t, b)
	if native := b.Stored("t", 0); len(native) != 2 || native[0].Offset != 3 {
		t.Errorf("a native reader got %v", native)
	}
	if p := fetchPartitions(t, cl, fetchFrom("t", 2))[0]; p.ErrorCode != kerr.OffsetOutOfRange.Code {
		t.Errorf("below the start: %+v", p)
	}
	p := fetchPartitions(t, cl, fetchFrom("t", 3))[0]
	if _, next := decodeFetched(t, p); next != 5 || p.LogStartOffset != 3 {
		t.Errorf("at the start: %+v", p)
	}
	if got := offsetAt(t, cl, 0).Offset; got != 3 {
		t.Errorf("a lookup by time found offset %d", got)
	}
	if got := deleteBefore(t, cl, "t", -1); got.LowWatermark != 5 || b.Count("t") != 0 {
		t.Errorf("deleting everything: %+v", got)
	}
}
