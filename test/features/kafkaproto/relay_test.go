//go:build cluster

package kafkaproto

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const relayedPartitions = 12

// relayed is a cluster with the topic "t", whose brokers share an address.
type relayed struct {
	*harness.Cluster
	t   testing.TB
	tls *tls.Config // nil without security
}

func startRelayed(t testing.TB, o harness.ClusterOptions) *relayed {
	o.Env = harness.RelayEnv("localhost:1")
	r := &relayed{Cluster: harness.StartCluster(t, o), t: t}
	if o.Security != nil {
		r.tls = o.Security.ClientTLS(t, "")
	}
	r.Broker(0).CreateTopic(t, "t", relayedPartitions, "")
	return r
}

// dialAs connects to the relaying listener of a broker, which must have a certificate for addr.
func (r *relayed) dialAs(ctx context.Context, broker int, addr string) (net.Conn, error) {
	return r.dial(ctx, net.JoinHostPort(r.Hosts[broker], strconv.Itoa(harness.KafkaExternalPort)), addr)
}

func (r *relayed) dial(ctx context.Context, to, certified string) (net.Conn, error) {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", to)
	if err != nil || r.tls == nil {
		return nc, err
	}
	config := r.tls.Clone()
	config.ServerName, _, _ = net.SplitHostPort(certified)
	return tls.Client(nc, config), nil
}

// client connects to the listed brokers in turn, whichever address it wants.
func (r *relayed) client(entries []int, opts ...kgo.Opt) *kgo.Client {
	var turn atomic.Int32
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		return r.dialAs(ctx, entries[int(turn.Add(1))%len(entries)], addr)
	}
	cl := must(kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers("localhost:1"), kgo.Dialer(dial), kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}, opts...)...))(r.t)
	r.t.Cleanup(cl.Close)
	return cl
}

func (r *relayed) context() context.Context {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	r.t.Cleanup(cancel)
	return ctx
}

// produce writes a value to every partition.
func (r *relayed) produce(cl *kgo.Client, value string) error {
	var records []*kgo.Record
	for p := range int32(relayedPartitions) {
		records = append(records, &kgo.Record{Partition: p, Value: []byte(value)})
	}
	return cl.ProduceSync(r.context(), records...).FirstErr()
}

// expect requires that the next record of every partition has a value.
func (r *relayed) expect(cl *kgo.Client, value string) {
	r.t.Helper()
	ctx := r.context()
	for seen := map[int32]bool{}; len(seen) < relayedPartitions; {
		for _, record := range cl.PollFetches(ctx).Records() {
			if seen[record.Partition] || string(record.Value) != value {
				r.t.Fatalf("partition %d has %q, want one %q", record.Partition, record.Value, value)
			}
			seen[record.Partition] = true
		}
		if ctx.Err() != nil {
			r.t.Fatalf("%d partitions have delivered %q", len(seen), value)
		}
	}
}

func TestRelayThroughLeaderChanges(t *testing.T) {
	t.Parallel()
	r := startRelayed(t, harness.ClusterOptions{Most: 4, Prepare: func(i int, o *harness.Options) { o.Env["SKEIN_ZONE"] = zoneOf(i) }})
	forward := []int{0} // like a port forward
	producer, transactional := r.client(forward), r.client(forward, kgo.TransactionalID("x"))
	consumer := func(entries []int, opts ...kgo.Opt) *kgo.Client {
		return r.client(entries, append(opts, kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(200*time.Millisecond))...)
	}
	consumers := []*kgo.Client{
		consumer(forward, kgo.Rack(zoneOf(2))),
		consumer([]int{0, 1, 2}, kgo.ConsumerGroup("classic")),
		consumer(forward, kgo.ConsumerGroup("kip848"), kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer())),
	}
	exchange := func(stage string) {
		t.Helper()
		if err := r.produce(producer, stage); err != nil {
			t.Fatalf("%s: %v", stage, err)
		}
		for _, cl := range consumers {
			r.expect(cl, stage)
			if err := cl.CommitUncommittedOffsets(r.context()); err != nil && cl != consumers[0] {
				t.Fatalf("%s: %v", stage, err)
			}
		}
	}
	exchange("start")

	for _, how := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		must(0, transactional.BeginTransaction())(t)
		must(0, r.produce(transactional, fmt.Sprint("committed: ", how)))(t)
		must(0, transactional.EndTransaction(r.context(), how))(t)
	}
	for _, cl := range consumers {
		r.expect(cl, "committed: true")
	}
	r.checkAdmin(kadm.NewClient(r.client(forward)))
	r.checkExporter(forward)
	r.checkExporter([]int{2, 1, 1})

	r.Resize(t, 4, time.Minute)
	exchange("scaled up")
	r.Broker(1).Kill()
	exchange("killed")
	if r.Broker(0).Metric(t, "skein_kafka_relayed_requests_total") == 0 {
		t.Error("no request was relayed")
	}

	for _, cl := range append(consumers, producer, transactional) {
		cl.Close()
	}
	harness.Eventually(t, time.Minute, "the last relay to close", func() bool {
		return r.Broker(0).Metric(t, "skein_kafka_relays") == 0
	})
}

// checkAdmin sends the requests that concern single brokers, and closes admin.
func (r *relayed) checkAdmin(admin *kadm.Client) {
	t, ctx := r.t, r.context()
	defer admin.Close()
	if groups := must(admin.ListGroups(ctx))(t).Groups(); !slices.Equal(groups, []string{"classic", "kip848"}) {
		t.Errorf("groups = %q", groups)
	}
	if ids := must(admin.ListTransactions(ctx, nil, nil))(t).TransactionalIDs(); !slices.Equal(ids, []string{"x"}) {
		t.Errorf("transactional ids = %q", ids)
	}
	if dirs := must(admin.DescribeBrokerLogDirs(ctx, 2, nil))(t).Sorted(); len(dirs) != 3 || dirs[1].Dir != "broker-1:"+r.Dirs[1] {
		t.Errorf("log directories = %+v", dirs)
	}
	for _, broker := range must(admin.DescribeBrokerConfigs(ctx, 0, 1, 2))(t) {
		if !slices.ContainsFunc(broker.Configs, func(c kadm.Config) bool { return c.Key == "node.id" && c.MaybeValue() == broker.Name }) {
			t.Errorf("broker %s is described as another: %v", broker.Name, broker.Err)
		}
	}
}

// checkExporter lists and describes the groups of each broker, as kafka_exporter does.
func (r *relayed) checkExporter(entries []int) {
	t, ctx, cl := r.t, r.context(), r.client(entries, kgo.ClientID("kafka_exporter"))
	defer cl.Close()
	var described []string
	for _, b := range must(kadm.NewClient(cl).BrokerMetadata(ctx))(t).Brokers {
		broker, describe := cl.Broker(int(b.NodeID)), kmsg.NewPtrDescribeGroupsRequest()
		for _, g := range must(kmsg.NewPtrListGroupsRequest().RequestWith(ctx, broker))(t).Groups {
			describe.Groups = append(describe.Groups, g.Group)
		}
		for _, g := range must(describe.RequestWith(ctx, broker))(t).Groups {
			if described = append(described, g.Group); g.Group == "classic" && g.ErrorCode != 0 {
				t.Errorf("the description has the error code %d", g.ErrorCode)
			}
		}
	}
	if slices.Sort(described); !slices.Equal(described, []string{"classic", "kip848"}) {
		t.Errorf("the exporter described %q", described)
	}
}

func TestRelayEndsWithAPausedLeader(t *testing.T) {
	t.Parallel()
	r := startRelayed(t, harness.ClusterOptions{})
	producer := r.client([]int{0}, kgo.ProduceRequestTimeout(time.Hour)) // the client would wait
	must(0, r.produce(producer, "before"))(t)
	r.Pause(1)
	defer r.Resume(1)
	must(0, r.produce(producer, "during"))(t)
}
