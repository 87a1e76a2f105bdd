//go:build cluster

package kafkaproto

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const groupPartitions = 6

// runningGroup is the group "billing", whose cooperative members consume and commit "orders".
type runningGroup struct {
	*harness.Cluster
	t       *testing.T
	admin   *kadm.Client
	members []*kgo.Client
	workers sync.WaitGroup

	mu    sync.Mutex
	acked map[int32]int64 // highest acknowledged commit by partition
}

func startRunningGroup(t *testing.T, most int, opts ...kgo.Opt) *runningGroup {
	g := newRunningGroup(t, most)
	g.addMember(opts...)
	g.addMember(append(opts, kgo.InstanceID("static"))...)
	return g
}

// newRunningGroup starts the cluster and a producer, but no members.
func newRunningGroup(t *testing.T, most int) *runningGroup {
	g := &runningGroup{t: t, acked: map[int32]int64{}, Cluster: harness.StartCluster(t, harness.ClusterOptions{
		Most: most, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092", "SKEIN_RETURN_DELAY": "500ms"},
	})}
	t.Cleanup(g.workers.Wait)
	g.WaitWhole(t, time.Minute)
	g.Broker(0).CreateTopic(t, "orders", groupPartitions, "")
	g.admin = kadm.NewClient(g.client())
	g.workers.Go(func() {
		for i := 0; wait.Sleep(t.Context(), 10*time.Millisecond); i++ {
			if b := g.Up(i % 3); b != nil {
				_, _ = b.Produce("orders", fmt.Sprint(i), "{}") // may fail during a fault
			}
		}
	})
	return g
}

func (g *runningGroup) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(g.Hosts[:3]...), kgo.WithContext(g.t.Context()),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.RequestRetries(1000),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(cl.Close)
	return cl
}

// dialRefusedAsTimeout makes a killed broker look like an unreachable host.
func dialRefusedAsTimeout(ctx context.Context, network, addr string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: 10 * time.Second} // franz-go's default
	conn, err := dialer.DialContext(ctx, network, addr)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded}
	}
	return conn, err
}

func (g *runningGroup) addMember(opts ...kgo.Opt) {
	cl := g.client(append(opts, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(), kgo.HeartbeatInterval(100*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.RebalanceTimeout(3*time.Second))...)
	g.members = append(g.members, cl)
	g.workers.Go(func() {
		for ctx := g.t.Context(); ctx.Err() == nil; cl.AllowRebalance() {
			fetches := cl.PollFetches(ctx)
			if fetches.IsClientClosed() {
				cl.AllowRebalance()
				return
			}
			g.commit(ctx, cl, fetches.Records())
		}
	})
}

func (g *runningGroup) commit(ctx context.Context, cl *kgo.Client, records []*kgo.Record) {
	if cl.CommitRecords(ctx, records...) != nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range records {
		if r.Offset < g.acked[r.Partition] {
			g.t.Errorf("partition %d: offset %d was committed again after %d", r.Partition, r.Offset, g.acked[r.Partition])
		}
		g.acked[r.Partition] = r.Offset + 1
	}
}

func (g *runningGroup) acknowledged() map[int32]int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.acked)
}

// awaitProgress waits until the partitions are balanced and each has a new commit. Meanwhile, no
// offset may be below an acknowledged one.
func (g *runningGroup) awaitProgress() (coordinator int, generation int32) {
	g.t.Helper()
	before := g.acknowledged()
	harness.Eventually(g.t, time.Minute, "commits on all partitions", func() bool {
		acked := g.acknowledged()
		stored, err := g.admin.FetchOffsets(g.t.Context(), "billing")
		if err != nil {
			g.admin = kadm.NewClient(g.client()) // the old client keeps dialing its cached coordinator
			return false
		}
		done := true
		for p := range int32(groupPartitions) {
			if at := stored["orders"][p].At; at < acked[p] {
				g.t.Fatalf("partition %d went back from %d to %d", p, acked[p], at)
			}
			done = done && acked[p] > before[p]
		}
		described, _ := g.admin.DescribeGroups(g.t.Context(), "billing")
		d := described["billing"]
		for _, m := range d.Members {
			a, ok := m.Assigned.AsConsumer()
			done = done && ok && len(a.Topics) == 1 && len(a.Topics[0].Partitions) == groupPartitions/len(g.members)
		}
		coordinator = int(d.Coordinator.NodeID)
		return done && len(d.Members) == len(g.members)
	})
	_, generation = g.members[0].GroupMetadata()
	return coordinator, generation
}

// endedSessions collects the errors with which franz-go's members give up their sessions.
type endedSessions struct {
	mu     sync.Mutex
	causes []error
}

func (e *endedSessions) OnGroupManageError(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.causes = append(e.causes, err)
}

func (e *endedSessions) take() []error {
	e.mu.Lock()
	defer e.mu.Unlock()
	causes := e.causes
	e.causes = nil
	return causes
}

func TestUnreachableCoordinatorCausesNoRebalance(t *testing.T) {
	g := startRunningGroup(t, 0, kgo.Dialer(dialRefusedAsTimeout))
	coordinator, generation := g.awaitProgress()
	g.Kill(coordinator)
	if _, after := g.awaitProgress(); after != generation {
		t.Errorf("the failover rebalanced a stable group from generation %d to %d", generation, after)
	}
}

// A killed broker's host refuses connections. franz-go 1.22 sends FindCoordinator to any broker,
// including that one. If the next lookup fails too, the member ignores RequestRetries, drops its
// partitions and rejoins. Nothing else may rebalance the group, and no commit may be lost or repeated.
func TestGroupSurvivesKilledCoordinators(t *testing.T) {
	var ended endedSessions
	g := startRunningGroup(t, 0, kgo.WithHooks(&ended))
	coordinator, generation := g.awaitProgress()
	ended.take()
	g.Kill(coordinator)
	_, after := g.awaitProgress()
	causes := ended.take()
	for _, cause := range causes {
		if !errors.Is(cause, syscall.ECONNREFUSED) {
			t.Errorf("the failover ended a member's session: %v", cause)
		}
	}
	if after != generation && len(causes) == 0 {
		t.Errorf("the failover rebalanced a stable group from generation %d to %d", generation, after)
	}
	t.Logf("generation %d became %d; members gave up their sessions after %v", generation, after, causes)
	g.Wipe(t, coordinator)
	g.Start(t, coordinator)
	g.WaitWhole(t, time.Minute)
	g.awaitProgress()

	g.addMember()
	harness.Eventually(t, time.Minute, "a rebalance", func() bool { _, joined := g.members[2].GroupMetadata(); return joined > 0 })
	g.Kill(0, 1, 2)
	g.StartAll(t)
	g.awaitProgress()

	for _, b := range g.Live() {
		var d topology.GroupDetail
		if b.MustJSON(t, &d, "GET", harness.AdminPort, "/v1/groups/billing", ""); len(d.Members) != 3 || d.Kafka.Protocol != "cooperative-sticky" {
			t.Errorf("broker %s describes %+v", b.Host, d)
		}
		if err := b.TryRegister("worker", "billing", "orders"); err == nil || !strings.Contains(err.Error(), "Kafka") {
			t.Errorf("native registration: got %v, want a conflict", err)
		}
		b.Must(t, 409, "POST", harness.AdminPort, "/v1/groups/billing/seek", `{"topic":"orders","to":"shift","shift":-1}`)
		b.Must(t, 409, "DELETE", harness.AdminPort, "/v1/groups/billing", "")
		b.Must(t, 200, "GET", harness.AdminPort, "/v1/groups/billing/lag", "")
	}
}

func TestGroupSurvivesPausesAndScaling(t *testing.T) {
	if os.Getenv("SKEIN_SOAK") != "1" {
		t.Skip("set SKEIN_SOAK=1")
	}
	g := startRunningGroup(t, 5)
	coordinator, _ := g.awaitProgress()
	g.Pause(coordinator)
	g.Broker((coordinator+1)%3).MustProduce(t, "orders", "billing", "{}") // waits for the range's new leader
	g.Resume(coordinator)
	g.awaitProgress()

	// Idle groups on all coordinators, with enough commits for snapshots.
	const groups, commits = 24, 70
	for i := range int64(groups * commits) {
		var offsets kadm.Offsets
		for p := range int32(groupPartitions) {
			offsets.Add(kadm.Offset{Topic: "orders", Partition: p, At: i/groups + 1, Metadata: strings.Repeat("x", 4096)})
		}
		if err := g.admin.CommitAllOffsets(t.Context(), fmt.Sprint(i%groups), offsets); err != nil {
			t.Fatal(err)
		}
	}
	for _, size := range []int{5, 3} {
		g.Resize(t, size, 2*time.Minute)
		g.admin = kadm.NewClient(g.client())
		g.awaitProgress()
		for i := range groups {
			if stored, err := g.admin.FetchOffsets(t.Context(), fmt.Sprint(i)); stored["orders"][0].At != commits {
				t.Errorf("%d brokers: group %d is at %d (%v), want %d", size, i, stored["orders"][0].At, err, commits)
			}
		}
	}
}
