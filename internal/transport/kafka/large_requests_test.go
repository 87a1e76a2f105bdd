//go:build integration

package kafka_test

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// roundTrip sends req in the version that it names.
func (c rawConn) roundTrip(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	c.send(encodeRequest(req, 1))
	resp, body := req.ResponseKind(), c.receive()[4:]
	if resp.IsFlexible() {
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		c.t.Fatal(err)
	}
	return resp
}

// sizedBatches has one batch of each size, for consecutive partitions.
func sizedBatches(topic string, sizes ...int) kmsg.ProduceRequestTopic {
	t := kmsg.ProduceRequestTopic{Topic: topic}
	for p, size := range sizes {
		value := make([]byte, size)
		rand.Read(value) // incompressible
		batch := batchFrom(-1, -1, -1, recordbatch.Record{Value: value})
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(p), Records: batch})
	}
	return t
}

func TestProduceIsReadInParts(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--max-request-bytes=1MiB", "--memory-budget=1MiB", "--produce-timeout=1m") // parts of 64 KiB
	b.Create("a", 4)
	b.Create("b", 1)
	c := dialRaw(t, b)
	var offset int64
	for _, req := range advertisedRequests(t, b) {
		req, ok := req.(*kmsg.ProduceRequest)
		if !ok || req.Version < 3 {
			continue
		}
		req.Acks = -1
		req.Topics = []kmsg.ProduceRequestTopic{sizedBatches("a", 40_000, 40_000, 100_000, 1), sizedBatches("missing", 1), sizedBatches("b", 70_000)}
		req.Topics[0].UnknownTags.Set(9, []byte("ignored"))
		got := c.roundTrip(req).(*kmsg.ProduceResponse).Topics
		if len(got) != 3 || len(got[0].Partitions) != 4 || got[1].Partitions[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
			t.Fatalf("version %d: %+v", req.Version, got)
		}
		for _, p := range append(got[0].Partitions, got[2].Partitions...) {
			if p.ErrorCode != 0 || p.BaseOffset != offset {
				t.Errorf("version %d: got %+v, want offset %d", req.Version, p, offset)
			}
		}
		offset++
	}

	// An explicit max-request-bytes limits the whole request.
	req := &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{sizedBatches("a", 600_000, 600_000)}}
	got := c.roundTrip(req).(*kmsg.ProduceResponse).Topics[0].Partitions
	if len(got) != 2 || got[0].ErrorCode != kerr.MessageTooLarge.Code || got[1].ErrorCode != kerr.MessageTooLarge.Code {
		t.Errorf("oversized request: %+v", got)
	}
	join := &kmsg.JoinGroupRequest{Version: 5, Protocols: []kmsg.JoinGroupRequestProtocol{{Metadata: make([]byte, 1<<20)}}}
	if code := c.roundTrip(join).(*kmsg.JoinGroupResponse).ErrorCode; code != kerr.InvalidRequest.Code {
		t.Errorf("oversized JoinGroup: error code %d", code)
	}
	if n := b.Count("a"); n != 4*int(offset) {
		t.Errorf("%d records are stored, want %d", n, 4*offset)
	}

	req.Acks, req.Topics[0] = 0, sizedBatches("a", 100_000, 100_000)
	c.send(encodeRequest(req, 2))
	c.roundTrip(&kmsg.MetadataRequest{Version: 1})
	if n := b.Count("a"); n != 4*int(offset)+2 {
		t.Errorf("acks=0: %d records are stored, want %d", n, 4*offset+2)
	}
}

func TestPartsHaveTheOutcomeOfOneRequest(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--max-request-bytes=1MiB", "--memory-budget=1MiB", "--produce-timeout=1m") // parts of 64 KiB
	b.Create("a", 1)
	c := dialRaw(t, b)
	good, corrupt := sizedBatches("a", 60_000), sizedBatches("a", 60_000)
	corrupt.Partitions[0].Records[1000]++
	req := &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{good, corrupt}}
	got := c.roundTrip(req).(*kmsg.ProduceResponse).Topics
	if len(got) != 1 || len(got[0].Partitions) != 1 || got[0].Partitions[0].ErrorCode != kerr.CorruptMessage.Code {
		t.Errorf("a partition in two parts: %+v", got)
	}

	// With acks=0, a failure disconnects the client only after the other batches are written.
	req.Acks, req.Topics = 0, append([]kmsg.ProduceRequestTopic{corrupt}, slices.Repeat(req.Topics[:1], 16)...)
	c.send(encodeRequest(req, 2))
	c.wantClosed()
	if n := b.Count("a"); n != 1+16 {
		t.Errorf("acks=0: %d records are stored, want 17", n)
	}
}

func TestLargeRequestsWithDefaultSettings(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 2)
	c := dialRaw(t, b)

	produce := &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{sizedBatches("t", 49<<20, 1)}}
	codes := map[int32]int16{}
	for _, p := range c.roundTrip(produce).(*kmsg.ProduceResponse).Topics[0].Partitions {
		codes[p.Partition] = p.ErrorCode
	}
	if len(codes) != 2 || codes[0] != kerr.MessageTooLarge.Code || codes[1] != 0 {
		t.Errorf("a small batch behind an oversized one: error codes %v", codes)
	}

	for size, want := range map[int]error{2 << 20: nil, 20 << 20: kerr.GroupMaxSizeReached} {
		join := &kmsg.JoinGroupRequest{Version: 3, Group: "g", ProtocolType: "other", SessionTimeoutMillis: 30_000}
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, size)}}
		if err := kerr.ErrorForCode(c.roundTrip(join).(*kmsg.JoinGroupResponse).ErrorCode); err != want {
			t.Errorf("JoinGroup with %d bytes: got %v, want %v", size, err, want)
		}
	}

	metadata := &kmsg.MetadataRequest{Version: 9}
	for range 10_000 {
		metadata.Topics = append(metadata.Topics, kmsg.MetadataRequestTopic{Topic: new(strings.Repeat("t", 249))})
	}
	if got := c.roundTrip(metadata).(*kmsg.MetadataResponse).Topics; got[0].ErrorCode != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("Metadata: %+v", got)
	}
}

// FuzzProduceParts pads a Produce request so that it is read in parts.
func FuzzProduceParts(f *testing.F) {
	b := nodetest.Start(f, "--max-request-bytes=1MiB", "--memory-budget=1MiB")
	b.Create("t", 2)
	for _, version := range []int16{2, 8, 9} {
		req := &kmsg.ProduceRequest{Version: version, Acks: -1, Topics: []kmsg.ProduceRequestTopic{sizedBatches("t", 1, 2)}}
		f.Add(encodeRequest(req, 1)[4+2:]) // after the size and the key
	}
	f.Fuzz(func(t *testing.T, request []byte) {
		exchangeStream(t, b, dialRaw(t, b), withSize(slices.Concat([]byte{0, 0}, request, make([]byte, 100<<10))))
	})
}
