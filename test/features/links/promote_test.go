//go:build integration || kafka

package links

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// startFake returns a Kafka broker whose topic t has one record, and a client of it.
func startFake(t *testing.T, options ...kfake.Opt) (*kfake.Cluster, *kgo.Client) {
	fake, err := kfake.NewCluster(append(options, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))...)
	must(t, err)
	t.Cleanup(fake.Close)
	c := connect(t, fake.ListenAddrs()[0])
	must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	return fake, c
}

func (b target) topic() (topic topology.Topic) {
	b.Do("GET /v1/topics/t", "", &topic)
	return topic
}

func TestPromotionNeedsTheGroupOffsets(t *testing.T) {
	t.Parallel()
	fake, c := startFake(t)
	commit := func(offset int64) {
		var o kadm.Offsets
		o.AddOffset("t", 0, offset, -1)
		must(t, kadm.NewClient(c).CommitAllOffsets(t.Context(), "g", o))
	}
	commit(0)
	var failing atomic.Int32 // the key of a request
	fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp, code := req.ResponseKind(), kerr.UnknownServerError.Code
		switch resp := resp.(type) {
		case *kmsg.ListGroupsResponse:
			resp.ErrorCode = code
		case *kmsg.OffsetFetchResponse:
			resp.Groups = []kmsg.OffsetFetchResponseGroup{{Group: "g", ErrorCode: code}}
		default:
			return nil, nil, false
		}
		return resp, nil, int32(req.Key()) == failing.Load()
	})
	b := startTarget(t, fake.ListenAddrs()[0], "")
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 })
	for key, want := range map[kmsg.Key]string{kmsg.ListGroups: "list groups", kmsg.OffsetFetch: "group g: read its offsets"} {
		failing.Store(int32(key))
		b.expect("error: gave up after 0s (--wait): topic t: "+want, "promote", "old", "--wait=0s", "--quiet-period=0s")
	}
	failing.Store(0)
	commit(2)
	b.expect("error: gave up after 0s (--wait): topic t: group g: its offset at the source is above", "promote", "old", "--wait=0s", "--quiet-period=0s")
	must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	b.expect("t is promoted", "promote", "old", "--quiet-period=0s")
	committed, err := kadm.NewClient(connect(t, b.KafkaAddr)).FetchOffsets(t.Context(), "g")
	if o, _ := committed.Lookup("t", 0); err != nil || o.At != 2 {
		t.Errorf("committed %+v, %v", o, err)
	}
}

func TestPartitionAddedDuringThePromotion(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	fake, c := startFake(t)
	b := startTarget(t, fake.ListenAddrs()[0], "")
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 })
	grow := func() {
		if _, err := kadm.NewClient(c).CreatePartitions(t.Context(), 1, "t"); err != nil {
			t.Error(err)
		}
	}
	// Only a draining partition asks for the source's end.
	fake.ControlKey(int16(kmsg.ListOffsets), func(kmsg.Request) (kmsg.Response, error, bool) {
		fake.DropControl()
		fake.SleepControl(grow)
		return nil, nil, false
	})
	b.expect("t is promoted", "promote", "old", "--quiet-period=0s")
	if got := b.topic().Partitions; got != 2 {
		t.Errorf("the promoted topic has %d partitions", got)
	}
	grow()
	if got := b.link("sync", "old"); !strings.Contains(got, "the source has 3 partitions, and only 2 were mirrored") {
		t.Errorf("after the promotion: %s", got)
	}
}

// Kafka has topic IDs from 2.8 on. A topic keeps its records when an upgrade gives it one.
func TestSourceGainsTopicIDs(t *testing.T) {
	t.Parallel()
	fake, c := startFake(t)
	meta, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c)
	must(t, err)
	actual := meta.Topics[0].TopicID
	var reported atomic.Pointer[[16]byte]
	reported.Store(new([16]byte))
	fake.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp, topic := *meta, meta.Topics[0]
		topic.TopicID = *reported.Load()
		resp.Version, resp.Topics = req.GetVersion(), []kmsg.MetadataResponseTopic{topic}
		return &resp, nil, true
	})
	b := startTarget(t, fake.ListenAddrs()[0], "")
	b.expect("would copy 1 topic,", "check", "-f", b.file)
	b.awaitPartition("a fetch without the ID", func(p report.Partition) bool { return p.End == 1 })
	for _, id := range [][16]byte{actual, {}, actual} { // the brokers of a rolling upgrade take turns
		reported.Store(&id)
		if got := b.link("sync", "old"); strings.Contains(got, "recreated") || b.topic().Import.SourceID != kadm.TopicID(actual).String() {
			t.Fatalf("the import is %+v after the ID %v:\n%s", b.topic().Import, id, got)
		}
		b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 && p.Problem == "" })
	}
	reported.Store(&[16]byte{1})
	nodetest.Await(t, "another ID is a problem", func() bool { return strings.Contains(b.link("sync", "old"), "recreated") })
}

func TestPromotionReportsTopicsWithoutMirror(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	source := nodetest.Start(t)
	source.Create("t", 1)
	b := startTarget(t, source.KafkaAddr, "")
	b.Create("taken", 1)
	source.Create("taken", 1)
	b.awaitPartition("the mirror", func(p report.Partition) bool { return p.SourceEnd != nil })

	b.expect("t is promoted", "promote", "old", "t", "--quiet-period=0s")
	b.expect("error: the mirrors are promoted, but link old has not copied these topics", "promote", "old")
	b.Do("DELETE /v1/topics/taken", "", nil)
	b.expect("taken is promoted", "promote", "old", "--quiet-period=0s")
}
