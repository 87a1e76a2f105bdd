//go:build integration

package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareFixture is a broker with the topic "orders", which has one partition, and the share group "g".
type shareFixture struct {
	t  *testing.T
	b  *nodetest.Broker
	cl *kgo.Client
}

func newShareFixture(t *testing.T, b *nodetest.Broker, opts ...kgo.Opt) *shareFixture {
	createOrders(t, b)
	return &shareFixture{t, b, newClient(t, b, append(opts, kgo.DefaultProduceTopic("orders"))...)}
}

func (f *shareFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// configure sets configs given as NAME=VALUE, and deletes those without a value.
func (f *shareFixture) configure(cl *kgo.Client, configs ...string) error {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g"}
	for _, c := range configs {
		name, value, set := strings.Cut(c, "=")
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name: name, Value: &value, Op: map[bool]kmsg.IncrementalAlterConfigOp{false: kmsg.IncrementalAlterConfigOpDelete}[set],
		})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	return kerr.ErrorForCode(request[*kmsg.IncrementalAlterConfigsResponse](f.t, cl, req).Resources[0].ErrorCode)
}

// overrides returns the group's configs that are not defaults.
func (f *shareFixture) overrides() string {
	var own []string
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g"}}}
	for _, e := range request[*kmsg.DescribeConfigsResponse](f.t, f.cl, req).Resources[0].Configs {
		if e.Source == kmsg.ConfigSourceGroupConfig {
			own = append(own, e.Name+"="+*e.Value)
		}
	}
	return strings.Join(own, " ")
}

func (f *shareFixture) change(settings string) {
	f.t.Helper()
	_, _, err := f.b.Core.Queues.ChangeQueue(f.t.Context(), superuser, core.QueueChange{Name: "g", Mode: core.QueueEnsure, Settings: []byte(settings)})
	f.must(err)
}

func (f *shareFixture) member(opts ...kgo.Opt) *kgo.Client {
	return newClient(f.t, f.b, append(opts, kgo.ShareGroup("g"), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(20*time.Millisecond))...)
}

// poll returns exactly n records.
func (f *shareFixture) poll(cl *kgo.Client, n int) (records []*kgo.Record) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), 20*time.Second)
	defer cancel()
	for len(records) < n {
		fetches := cl.PollRecords(ctx, n-len(records))
		f.must(fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

func (f *shareFixture) awaitCounts(acked, dead int64) {
	f.t.Helper()
	nodetest.Await(f.t, "the queue is drained", func() bool {
		s, err := f.b.Core.Queues.DescribeQueue(f.t.Context(), superuser, "g")
		return err == nil && s.Backlog == 0 && s.Acked == acked && s.Dead == dead
	})
}

func TestShareConsumerSettlesRecords(t *testing.T) {
	t.Parallel()
	f := newShareFixture(t, nodetest.Start(t))
	f.b.Create("letters", 1)
	f.must(f.configure(f.cl, "share.auto.offset.reset=earliest", "share.delivery.count.limit=2", "errors.deadletterqueue.topic.name=letters"))
	large := strings.Repeat("x", 20_000) // is written from where it is
	f.must(f.cl.ProduceSync(t.Context(), kgo.StringRecord(large), kgo.StringRecord("released"), kgo.StringRecord("rejected")).FirstErr())
	cl := f.member()
	records := f.poll(cl, 3)
	records[0].Ack(kgo.AckRenew)
	f.must(cl.FlushAcks(t.Context()))
	for i, status := range []kgo.AckStatus{kgo.AckAccept, kgo.AckRelease, kgo.AckReject} {
		records[i].Ack(status)
	}
	again := f.poll(cl, 1)[0]
	if string(records[0].Value) != large || string(again.Value) != "released" || again.DeliveryCount() != 2 {
		t.Fatalf("got %d bytes, and then %q in delivery %d", len(records[0].Value), again.Value, again.DeliveryCount())
	}
	f.poll(newClient(t, f.b, kgo.ConsumeTopics("letters")), 1)
	f.must(f.configure(f.cl, "errors.deadletterqueue.copy.record.enable=true"))
	again.Ack(kgo.AckRelease)
	f.awaitCounts(1, 2)

	var letters []string
	for _, r := range f.poll(newClient(t, f.b, kgo.ConsumeTopics("letters")), 2) {
		text := string(r.Value)
		for _, h := range r.Headers {
			if name, ok := strings.CutPrefix(h.Key, "__dlq.errors."); ok {
				text += fmt.Sprintf("|%s=%s", name, h.Value)
			}
		}
		letters = append(letters, text)
	}
	if slices.Sort(letters); !slices.Equal(letters, []string{
		"released|topic=orders|partition=0|offset=1|group=g|delivery.count=2|message=Offset delivery count exceeded the threshold.",
		"|topic=orders|partition=0|offset=2|group=g|delivery.count=1|message=Offset rejected by client.",
	}) {
		t.Errorf("dead letters: %q", letters)
	}

	admin := kadm.NewClient(f.cl)
	if deleted, _ := admin.DeleteGroup(t.Context(), "g"); !errors.Is(deleted.Err, kerr.NonEmptyGroup) {
		t.Errorf("deleting a group with a member: %v", deleted.Err)
	}
	cl.Close()
	listed, err := admin.ListGroups(t.Context())
	if g := listed["g"]; err != nil || g.State != "Empty" || g.ProtocolType != "share" {
		t.Errorf("listed %+v, %v", listed, err)
	}
	_, err = admin.DeleteGroup(t.Context(), "g")
	f.must(err)
}

func TestShareConsumersKeepKeyOrder(t *testing.T) {
	t.Parallel()
	const keys, perKey = 4, 10
	f := newShareFixture(t, nodetest.Start(t))
	f.change(`{"ordering":"key","retryDelay":"1ms"}`)
	var records []*kgo.Record
	for i := range keys * perKey {
		records = append(records, &kgo.Record{Key: []byte{byte(i % keys)}, Value: []byte{byte(i / keys)}})
	}
	f.must(f.cl.ProduceSync(t.Context(), records...).FirstErr())

	ctx, stop := context.WithCancel(t.Context())
	var mu sync.Mutex
	var next [keys]byte
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for range 3 {
		cl := f.member()
		workers.Go(func() {
			for ctx.Err() == nil {
				for _, r := range cl.PollFetches(ctx).Records() {
					mu.Lock()
					if r.Value[0] != next[r.Key[0]] {
						t.Errorf("key %d: got record %d, want %d", r.Key[0], r.Value[0], next[r.Key[0]])
					}
					if r.Offset%7 == 0 && r.DeliveryCount() == 1 {
						r.Ack(kgo.AckRelease)
					} else {
						next[r.Key[0]]++
						r.Ack(kgo.AckAccept)
					}
					mu.Unlock()
				}
				_ = cl.FlushAcks(ctx) // fails when the test ends
			}
		})
	}
	f.awaitCounts(keys*perKey, 0)
}

func TestShareConfigsAreTheQueuesSettings(t *testing.T) {
	t.Parallel()
	f := newShareFixture(t, nodetest.Start(t))
	expect := func(step, want string) {
		t.Helper()
		if got := f.overrides(); got != want {
			t.Errorf("%s: got %q, want %q", step, got, want)
		}
	}
	for _, configs := range [][]string{
		{"share.auto.offset.reset=by_duration:P999999999D"}, {"share.record.lock.duration.ms=999"}, {"share.heartbeat.interval.ms=45000"},
		{"errors.deadletterqueue.topic.name=a b"}, {"share.delivery.count.limit=3", "consumer.session.timeout.ms=1"},
		{"consumer.session.timeout.ms=50000", "share.delivery.count.limit=x"},
	} {
		if err := f.configure(f.cl, configs...); !errors.Is(err, kerr.InvalidConfig) {
			t.Errorf("%s: got %v", configs, err)
		}
	}
	f.must(f.configure(f.cl, "share.delivery.count.limit"))
	if _, err := f.b.Core.Queues.FindQueue(t.Context(), superuser, "g"); !errors.Is(err, topology.ErrUnknownGroup) {
		t.Errorf("changes without effect have created the queue: %v", err)
	}
	expect("after invalid changes", "")

	f.must(f.configure(f.cl, "share.auto.offset.reset=by_duration:P1DT1M", "share.record.lock.duration.ms=5000", "consumer.session.timeout.ms=50000"))
	expect("as written", "consumer.session.timeout.ms=50000 share.auto.offset.reset=by_duration:P1DT1M share.record.lock.duration.ms=5000")
	q, err := f.b.Core.Queues.FindQueue(t.Context(), superuser, "g")
	if err != nil || q.From != "24h1m0s" || q.Lease != topology.Duration(5*time.Second) || !q.ConfigOnly {
		t.Errorf("got the queue %+v, %v", q, err)
	}
	_, err = kadm.NewClient(f.cl).DeleteGroup(t.Context(), "g") // the consumer group that its config has created
	f.must(err)
	f.change(`{"from":"90s","lease":"1m","maxDeliveries":0}`)
	if err := f.configure(f.cl, "consumer.session.timeout.ms=50000"); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("a consumer group's config for a queue: %v", err)
	}
	expect("changed as a queue", "share.auto.offset.reset=by_duration:PT90S share.record.lock.duration.ms=60000 share.delivery.count.limit=0")
}

func TestShareGroupsRespectACLs(t *testing.T) {
	t.Parallel()
	f := newShareFixture(t, startWithAuth(t), asUser("admin"))
	app := newClient(t, f.b, asUser("app"))
	allow := func(op core.Operation, resource core.ResourceType, name string) {
		f.must(f.b.Core.SecurityAdmin.AddACLs(t.Context(), superuser, []core.ACL{{Principal: "User:app", Operation: op, Resource: resource, Name: name}}))
	}
	join := func(want error, wantTopics int) {
		t.Helper()
		resp := request[*kmsg.ShareGroupHeartbeatResponse](t, app, &kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"orders"}})
		q, _ := f.b.Core.Queues.FindQueue(t.Context(), superuser, "g")
		if got := kerr.ErrorForCode(resp.ErrorCode); got != want || len(q.Topics) != wantTopics {
			t.Fatalf("got %v and the topics %q, want %v and %d", got, q.Topics, want, wantTopics)
		}
	}
	if err := f.configure(app, "share.auto.offset.reset=earliest"); err != kerr.GroupAuthorizationFailed {
		t.Errorf("configuring without a permission: %v", err)
	}
	allow(core.OpAlterConfigs, core.ResourceGroup, "g")
	f.must(f.configure(app, "share.auto.offset.reset=earliest"))
	join(kerr.GroupAuthorizationFailed, 0)
	allow(core.OpRead, core.ResourceGroup, "g")
	join(kerr.TopicAuthorizationFailed, 0)
	allow(core.OpDescribe, core.ResourceTopic, "orders")
	join(nil, 0)
	allow(core.OpRead, core.ResourceTopic, "orders")
	join(nil, 1)
	f.must(f.cl.ProduceSync(t.Context(), kgo.StringRecord("job")).FirstErr())
	f.poll(f.member(asUser("app")), 1)[0].Ack(kgo.AckAccept)
	f.awaitCounts(1, 0)
}
