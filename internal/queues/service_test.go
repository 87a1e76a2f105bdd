//go:build integration

package queues_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/queues"
)

type job struct {
	receipt, value string
	deliveries     int
}

// collector is an encoder that keeps the records.
type collector struct{ jobs *[]job }

func (c collector) Append(r *core.RecordRun) int {
	*c.jobs = append(*c.jobs, job{r.Receipt, string(r.Records[0].Value), r.Deliveries})
	return 1
}
func (collector) Cost(*recordbatch.Record) int { return 0 }
func (collector) Finish() (string, [][]byte)   { return "", nil }

type fixture struct {
	*nodetest.Broker
	t *testing.T
}

func start(t *testing.T, partitions int, flags ...string) fixture {
	t.Parallel()
	b := nodetest.Start(t, flags...)
	b.Create("jobs", partitions)
	return fixture{b, t}
}

func (f fixture) add(partition int, values ...string) {
	var records []client.Record
	for _, v := range values {
		records = append(records, client.Record{Key: []byte(v[:1]), Value: []byte(v)})
	}
	f.Add("jobs", partition, records...)
}

func (f fixture) tryReceive(ctx context.Context, n int, wait time.Duration, failure error) (jobs []job, _ error) {
	r := core.ReceiveRequest{Queue: "q", Topics: []string{"jobs"}, FetchLimits: core.FetchLimits{MaxRecords: n, Wait: wait}}
	r.Encoding.New = func(*core.Buffer) core.Encoder { return collector{&jobs} }
	err := f.Core.Queues.Receive(ctx, core.Caller{}, r, func(*core.ReceiveResult) (int, error) { return 0, failure })
	return jobs, err
}

// receive expects the given values, and waits for them if there are any.
func (f fixture) receive(want ...string) []job {
	f.t.Helper()
	jobs, err := f.tryReceive(f.t.Context(), 100, time.Duration(min(len(want), 1))*20*time.Second, nil)
	var got []string
	for _, j := range jobs {
		got = append(got, j.value)
	}
	if slices.Sort(got); err != nil || !slices.Equal(got, want) {
		f.t.Fatalf("received %q, %v; want %q", got, err, want)
	}
	return jobs
}

func (f fixture) settle(s core.Settlement, jobs ...job) error {
	r := core.SettleRequest{Queue: "q", Settlement: s}
	for _, j := range jobs {
		r.Receipts = append(r.Receipts, j.receipt)
	}
	_, err := f.Core.Queues.Settle(f.t.Context(), core.Caller{}, r)
	return err
}

func (f fixture) change(r core.QueueChange) {
	f.t.Helper()
	r.Name, r.Mode = "q", core.QueueEnsure
	_, _, err := f.Core.Queues.ChangeQueue(f.t.Context(), core.Caller{}, r)
	f.must(err)
}

func (f fixture) status() topology.QueueStatus {
	f.t.Helper()
	s, err := f.Core.Queues.DescribeQueue(f.t.Context(), core.Caller{}, "q")
	f.must(err)
	return s
}

func (f fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func TestRetryAndDeadLetter(t *testing.T) {
	f := start(t, 3)
	f.change(core.QueueChange{Settings: []byte(`{"maxDeliveries":2,"retryDelay":"1ms"}`)})
	f.add(0, "a", "b")
	jobs := f.receive("a", "b")
	f.receive()
	f.must(f.settle(core.Settlement{}, jobs[0]))
	f.must(f.settle(core.Settlement{Verdict: core.VerdictNack}, jobs[1]))
	again := f.receive("b")
	if err := f.settle(core.Settlement{}, jobs[1]); again[0].deliveries != 2 || !errors.Is(err, core.ErrLeaseLost) {
		t.Fatalf("the retry is %+v, and an ack of the first delivery gave %v", again, err)
	}
	f.must(f.settle(core.Settlement{Verdict: core.VerdictNack, Reason: "no"}, again...))
	nodetest.Await(t, "the dead letter", func() bool { return f.status().Partitions[0].Start == 2 })
	if s := f.status(); s.Acked != 1 || s.Dead != 1 || s.Backlog != 0 || len(s.Partitions) != 3 || f.Count("dlq.q") != 1 {
		t.Fatalf("status %+v with %d letters", s, f.Count("dlq.q"))
	}
	if err := f.settle(core.Settlement{}, again...); !errors.Is(err, core.ErrLeaseLost) {
		t.Errorf("an ack of the dead record gave %v", err)
	}
	f.must(f.settle(core.Settlement{Verdict: core.VerdictNack}, again...)) // repeats
	f.must(f.settle(core.Settlement{}, jobs[0]))
	list, err := f.Core.Queues.ListQueues(t.Context(), core.Caller{}, "")
	if err != nil || len(list) != 1 || list[0].Acked != 1 || list[0].Incomplete {
		t.Fatalf("list %+v, %v", list, err)
	}
}

func TestReceiptFromBeforeARestoreIsLost(t *testing.T) {
	f := start(t, 1)
	f.receive()
	if err := f.settle(core.Settlement{}, job{receipt: queues.ReceiptOfUnknownTopic("q")}); !errors.Is(err, core.ErrLeaseLost) {
		t.Fatal(err)
	}
}

func TestFailedResponseCountsNoDelivery(t *testing.T) {
	f := start(t, 1)
	f.add(0, "a")
	broken := errors.New("broken pipe")
	if _, err := f.tryReceive(t.Context(), 1, 0, broken); !errors.Is(err, broken) {
		t.Fatal(err)
	}
	if jobs := f.receive("a"); jobs[0].deliveries != 1 {
		t.Fatalf("got %+v", jobs)
	}
}

func TestWaitingReceiversShareTheRecords(t *testing.T) {
	f := start(t, 3)
	const workers = 40
	got := make(chan string, workers)
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			jobs, err := f.tryReceive(t.Context(), 1, 30*time.Second, nil)
			if err != nil || len(jobs) != 1 {
				t.Errorf("received %v, %v", jobs, err)
				return
			}
			got <- jobs[0].value
		})
	}
	for i := range workers {
		f.add(i%3, fmt.Sprint(i))
	}
	wg.Wait()
	close(got)
	distinct := map[string]bool{}
	for v := range got {
		distinct[v] = true
	}
	if len(distinct) != workers {
		t.Fatalf("%d workers got %d distinct records", workers, len(distinct))
	}
}

func TestQueueFollowsItsTopic(t *testing.T) {
	f := start(t, 1)
	f.add(0, "old")
	f.change(core.QueueChange{Settings: []byte(`{"from":"latest"}`), AddTopics: []string{"jobs"}})
	f.receive()
	f.Do("PATCH /v1/topics/jobs", `{"partitions":2}`, nil)
	f.add(1, "added")
	jobs := f.receive("added")

	f.Do("DELETE /v1/topics/jobs", "", nil)
	if err := f.settle(core.Settlement{}, jobs...); !errors.Is(err, core.ErrLeaseLost) {
		t.Fatalf("an ack in a deleted topic gave %v", err)
	}
	f.Create("jobs", 1)
	f.add(0, "new")
	f.receive("new")

	f.Create("other", 1)
	if _, err := f.Core.GroupAdmin.SeekGroup(t.Context(), core.Caller{}, "q", topology.SeekRequest{Topic: "other", To: "earliest"}); !errors.Is(err, topology.ErrInvalid) {
		t.Fatalf("a seek in a topic that the queue does not read gave %v", err)
	}
	rewind := core.QueueChange{Name: "q", Starts: []core.PartitionOffset{{Topic: "jobs"}}}
	if _, _, err := f.Core.Queues.ChangeQueue(t.Context(), core.Caller{}, rewind); !errors.Is(err, core.ErrQueueInUse) {
		t.Fatalf("a seek past a lease gave %v", err)
	}
	rewind.Force = true
	f.change(rewind)
	f.must(f.settle(core.Settlement{}, f.receive("new")...))

	f.must(f.Core.Queues.DeleteQueue(t.Context(), core.Caller{}, "q"))
	if _, err := f.Core.Queues.FindQueue(t.Context(), core.Caller{}, "q"); !errors.Is(err, topology.ErrUnknownGroup) {
		t.Fatalf("after the deletion: %v", err)
	}
	f.Do("PUT /v1/queues/q", `{"topics":["jobs"],"from":"earliest"}`, nil)
	f.receive("new")
}

func TestTransactionAcknowledgesOnce(t *testing.T) {
	f := start(t, 2)
	f.change(core.QueueChange{Settings: []byte(`{"ordering":"key"}`)})
	f.add(0, "a1", "a2")
	f.add(1, "b1")
	jobs := f.receive("a1", "b1")
	commit := func(key string) (core.OutboxResult, error) {
		return f.Core.Outbox.Commit(t.Context(), core.Caller{}, &core.OutboxRequest{
			Queue: "q", Receipts: []string{jobs[0].receipt, jobs[1].receipt}, IdempotencyKey: key,
			Topics: []core.OutboxRecords{{Topic: "done", Records: []core.OutboxRecord{{Record: recordbatch.Record{Value: []byte("x")}, Partition: -1, Number: 1}}}},
		})
	}
	_, err := commit("")
	f.must(err)
	if result, err := commit(""); err != nil || !result.Duplicate {
		t.Fatalf("the repeat gave %+v, %v", result, err)
	}
	if _, err := commit("another"); !errors.Is(err, core.ErrLeaseLost) {
		t.Fatalf("another transaction gave %v", err)
	}
	if f.receive("a2"); f.Count("done") != 1 {
		t.Fatalf("%d outputs", f.Count("done"))
	}
}

func TestSessionLeases(t *testing.T) {
	f := start(t, 1)
	f.change(core.QueueChange{AddTopics: []string{"jobs"}})
	f.add(0, "a", "b", "c")
	topic, err := f.Core.Fetcher.FindTopic(t.Context(), core.Caller{}, "jobs")
	f.must(err)
	holder := core.LeaseHolder{ID: 7, Session: true}
	r := &core.LeaseRequest{Queue: "q", Holder: holder, FetchLimits: core.FetchLimits{MaxRecords: 2}, Partitions: []core.PartitionLease{{TopicID: topic.ID}, {TopicID: topic.ID, Partition: 5}}}
	release, err := f.Core.QueueLeases.Lease(t.Context(), core.Caller{}, r)
	f.must(err)
	release()
	if p := r.Partitions; !slices.Equal(p[0].Runs, []core.LeasedRun{{To: 2, Deliveries: 1}}) || p[0].Lease != 30*time.Second || !errors.Is(p[1].Err, topology.ErrUnknownTopic) {
		t.Fatalf("leased %+v", p)
	}
	settle := func(to topology.Offset, close bool) error {
		p := []core.PartitionSettlement{{TopicID: topic.ID, Runs: []core.SettledRun{{To: to}}, Close: close}}
		f.Core.QueueLeases.SettleOffsets(t.Context(), core.Caller{}, "q", holder, p)
		return p[0].Err
	}
	if err := settle(3, false); !errors.Is(err, core.ErrLeaseLost) {
		t.Fatalf("an ack beyond the leases gave %v", err)
	}
	f.must(settle(1, true))
	if jobs := f.receive("b", "c"); jobs[0].deliveries != 2 {
		t.Fatalf("got %+v", jobs)
	}
}

func TestNamesOfQueuesAndGroupsConflict(t *testing.T) {
	f := start(t, 1)
	f.Join("native", "c", "jobs")
	if _, _, err := f.Core.Queues.ChangeQueue(t.Context(), core.Caller{}, core.QueueChange{Name: "native", Mode: core.QueueCreate}); !errors.Is(err, topology.ErrConflict) {
		t.Fatalf("a queue with a group's name: %v", err)
	}
	f.receive()
	if _, err := f.Core.Groups.Join(t.Context(), core.Caller{}, core.JoinRequest{ID: "d", Group: "q", Topics: []string{"jobs"}, Explicit: true}); !errors.Is(err, topology.ErrConflict) {
		t.Fatalf("a native group with a queue's name: %v", err)
	}
	err := f.Core.KafkaGroups.CommitOffsets(t.Context(), core.Caller{}, core.KafkaSession{Group: "q", Generation: -1}, []core.KafkaOffset{{Topic: "jobs"}})
	if !errors.Is(err, core.ErrInconsistentProtocol) {
		t.Fatalf("a Kafka group with a queue's name: %v", err)
	}
}

func TestLedgerCatchesUpWithALostDeletion(t *testing.T) {
	f := start(t, 2)
	f.receive()
	s := f.Core.Queues.(*queues.Service)
	if led := s.Leader.Led(); len(led) != 1 || len(led[0].Partitions) != 2 {
		t.Fatalf("led: %+v", led)
	}
	f.must(s.LoseDeletion(t.Context(), "q"))
	nodetest.Await(t, "the ledgers to drop the queue", func() bool { return len(s.Leader.Led()) == 0 })
	f.add(0, "a")
	f.receive("a")
}

func TestGroupRoutesShowShareMembers(t *testing.T) {
	f := start(t, 1)
	f.change(core.QueueChange{AddTopics: []string{"jobs"}})
	_, err := f.Core.ShareGroups.Heartbeat(t.Context(), core.Caller{}, core.ShareHeartbeat{Group: "q", MemberID: "m", Topics: []string{"jobs"}})
	f.must(err)
	var list struct{ Groups []topology.GroupSummary }
	var detail topology.GroupDetail
	f.Do("GET /v1/groups", "", &list)
	f.Do("GET /v1/groups/q", "", &detail)
	if len(list.Groups) != 1 || list.Groups[0].Members != 1 || len(detail.Members) != 1 || detail.Members[0].ID != "m" {
		t.Errorf("list %+v, members %+v", list, detail.Members)
	}
	removal := core.QueueChange{Name: "q", Topics: &[]string{}}
	if _, _, err := f.Core.Queues.ChangeQueue(t.Context(), core.Caller{}, removal); !errors.Is(err, core.ErrQueueInUse) {
		t.Errorf("removing a member's topic gave %v", err)
	}
}
