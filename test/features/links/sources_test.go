//go:build integration || kafka

package links

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// intercept lets respond replace the source's response to one kind of request, unless it returns false.
func intercept[Req kmsg.Request, Resp kmsg.Response](fake *kfake.Cluster, respond func(Req, Resp) bool) {
	fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		typed, ok := req.(Req)
		resp := req.ResponseKind()
		return resp, nil, ok && respond(typed, resp.(Resp))
	})
}

// respondForT sets the only partition of the response to a fetch of t/0.
func respondForT(req *kmsg.FetchRequest, resp *kmsg.FetchResponse, p kmsg.FetchResponseTopicPartition) bool {
	resp.Topics = []kmsg.FetchResponseTopic{{Topic: "t", TopicID: req.Topics[0].TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}
	return true
}

func TestThrottledSource(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	fake, c := startFake(t)
	var fetches, repeated atomic.Int32
	var always atomic.Bool
	intercept(fake, func(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) bool {
		if fetches.Add(1)%2 == 1 || always.Load() {
			resp.ThrottleMillis = 20
			return true
		}
		if req.Topics[0].Partitions[0].FetchOffset == 0 {
			repeated.Add(1)
		}
		return false
	})
	dir := "--data-dir=" + t.TempDir()
	b := startTarget(t, fake.ListenAddrs()[0], "", dir)
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 })
	goal := fetches.Load() + 3
	b.awaitPartition("further fetches", func(p report.Partition) bool { return fetches.Load() > goal || p.Problem != "" })
	if got := b.link("status"); repeated.Load() != 1 || strings.Contains(got, "Problems") {
		t.Errorf("the record was fetched %d times:\n%s", repeated.Load(), got)
	}

	b.Stop()
	always.Store(true)
	b = startTarget(t, fake.ListenAddrs()[0], "", dir)
	b.awaitPartition("the quota", func(p report.Partition) bool { return strings.Contains(p.Problem, "quota") })
	b.expect("error: gave up after 0s (--wait): topic t: partition 0: a quota at the source", "promote", "old", "--wait=0s")
	always.Store(false)
	must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	b.expect("t is promoted", "promote", "old", "--quiet-period=0s")
	b.expect("would copy 1 topic,", "check", "-f", b.file)
}

// The source builds one batch from the requested offset on, and stores forwarded records one by one.
func TestSourceWithOtherBatchBoundaries(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	fake, _ := startFake(t)
	var end atomic.Int64
	var value atomic.Pointer[string]
	end.Store(10)
	value.Store(new("v"))
	intercept(fake, func(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) bool {
		from, to := req.Topics[0].Partitions[0].FetchOffset, end.Load()
		p := kmsg.FetchResponseTopicPartition{HighWatermark: to, LastStableOffset: to}
		if from < to {
			var batch recordbatch.Builder
			batch.Reset(1000 + from)
			for offset := from; offset < to; offset++ {
				batch.Append(&recordbatch.Record{Timestamp: 1000 + offset, Value: fmt.Append(nil, *value.Load(), offset)})
			}
			p.RecordBatches = batch.Seal(nil)
			recordbatch.SetPosition(p.RecordBatches, topology.Offset(from), 0)
		} else {
			resp.ThrottleMillis = 10 // in place of a long poll
		}
		return respondForT(req, resp, p)
	})
	dir := "--data-dir=" + t.TempDir()
	run := func() report.Partition {
		b := startTarget(t, fake.ListenAddrs()[0], "", dir)
		defer b.Stop()
		return b.awaitPartition("the end", func(p report.Partition) bool { return p.Failed || p.SourceEnd != nil && int64(p.End) == end.Load() })
	}
	for _, added := range []int64{0, 0, 5} {
		if end.Add(added); run().Failed {
			t.Fatalf("the mirror has stopped with %d records", end.Load())
		}
	}
	if value.Store(new("restored")); !run().Failed {
		t.Error("the mirror follows a source with other records")
	}
}

func TestSourceWithoutAdminRequests(t *testing.T) {
	t.Parallel()
	versions := kversion.Stable()
	for _, key := range []kmsg.Key{kmsg.DescribeACLs, kmsg.DescribeConfigs, kmsg.DescribeLogDirs, kmsg.DescribeClientQuotas, kmsg.DescribeUserSCRAMCredentials} {
		versions.SetMaxKeyVersion(int16(key), -1)
	}
	fake, _ := startFake(t, kfake.MaxVersions(versions))
	b := startTarget(t, fake.ListenAddrs()[0], "")
	b.expect("the source cannot list ACLs", "check", "-f", b.file)
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 })
	b.expect("the source cannot describe topic configs", "status")
	b.expect("t is promoted", "promote", "old", "--quiet-period=0s")
	if c := b.topic().Config; *c.RetentionMS != -1 {
		t.Errorf("the retention is %d ms", *c.RetentionMS)
	}
}

func TestCheckFetches(t *testing.T) {
	t.Parallel()
	fake, _ := startFake(t)
	b := startTarget(t, fake.ListenAddrs()[0], "")
	var response atomic.Pointer[kmsg.FetchResponseTopicPartition]
	response.Store(&kmsg.FetchResponseTopicPartition{})
	intercept(fake, func(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) bool {
		return req.MinBytes == 0 && respondForT(req, resp, *response.Load()) // only the check does not wait
	})
	var damaged recordbatch.Builder
	damaged.Reset(1)
	damaged.Append(&recordbatch.Record{Value: []byte("v")})
	batch := damaged.Seal(nil)
	batch[len(batch)-2]++
	for want, p := range map[string]kmsg.FetchResponseTopicPartition{
		"TOPIC_AUTHORIZATION_FAILED": {ErrorCode: kerr.TopicAuthorizationFailed.Code},
		"crc":                        {RecordBatches: batch},
	} {
		response.Store(&p)
		if got := b.link("check", "-f", b.file); !strings.Contains(got, "topic t: fetch: partition 0") || !strings.Contains(got, want) || !strings.Contains(got, "error: ") {
			t.Errorf("want %s, got:\n%s", want, got)
		}
	}
}

func TestInheritedConfigsAndShareGroups(t *testing.T) {
	t.Parallel()
	fake, _ := startFake(t)
	intercept(fake, func(_ *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) bool {
		r := kmsg.DescribeConfigsResponseResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}
		for source, configs := range map[kmsg.ConfigSource][]string{
			kmsg.ConfigSourceDefaultConfig:      {"message.timestamp.after.max.ms=9223372036854775807", "segment.bytes=1073741824", "confluent.tier.enable=false"},
			kmsg.ConfigSourceStaticBrokerConfig: {"compression.type=zstd", "max.compaction.lag.ms=5000", "flush.ms=10"},
		} {
			for _, c := range configs {
				name, value, _ := strings.Cut(c, "=")
				r.Configs = append(r.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value, Source: source})
			}
		}
		resp.Resources = append(resp.Resources, r)
		return true
	})
	intercept(fake, func(_ *kmsg.ListGroupsRequest, resp *kmsg.ListGroupsResponse) bool {
		resp.Groups = []kmsg.ListGroupsResponseGroup{{Group: "workers", GroupType: "share"}}
		return true
	})
	intercept(fake, func(*kmsg.OffsetFetchRequest, *kmsg.OffsetFetchResponse) bool {
		t.Error("the link asks for the committed offsets of a share group")
		return false
	})
	b := startTarget(t, fake.ListenAddrs()[0], "")
	b.expect("", "sync", "old")
	const notes = "Not carried over:\n  inherited config flush.ms=10: describes the source's storage, and is not copied\n  share group or queue workers:"
	for _, command := range [][]string{{"check", "-f", b.file}, {"status"}, {"promote", "old", "--quiet-period=0s"}} {
		b.expect(notes, command...)
	}
	const want = "map[compression.type:zstd max.compaction.lag.ms:5000 message.timestamp.after.max.ms:9223372036854775807]"
	if c := b.topic().Config; fmt.Sprint(c.KafkaConfigs()) != want || c.SegmentBytes != nil {
		t.Errorf("the mirror has %v, and segments of %v", c.KafkaConfigs(), c.SegmentBytes)
	}
}
