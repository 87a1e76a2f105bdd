package sharegroups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// fixture has the queue "g" and its topics.
type fixture struct {
	Catalog
	Queues
	queue  topology.Queue
	topics map[string]topology.Topic
	pool   *fair.Pool
	active map[string]bool // the members that fetch
}

func newFixture() *fixture {
	return &fixture{topics: map[string]topology.Topic{"t": {ID: uuid.UUID{1}, Partitions: 2}}, pool: fair.NewPool("test", 64<<10)}
}

func (f *fixture) Coordinates(context.Context, string) error { return nil }

func (f *fixture) FindQueue(context.Context, core.Caller, string) (topology.Queue, error) {
	return f.queue, nil
}

func (f *fixture) ChangeQueue(_ context.Context, _ core.Caller, r core.QueueChange) (topology.Queue, bool, error) {
	f.queue.Topics = slices.Sorted(slices.Values(append(f.queue.Topics, r.AddTopics...)))
	return f.queue, false, nil
}

// leader spreads the partitions of t over three brokers.
func (f *fixture) leader(at token.Token) (topology.Ordinal, error) {
	t := f.topics["t"]
	for p := range topology.Partition(t.Partitions) {
		if t.PartitionToken(p) == at {
			return topology.Ordinal(p % 3), nil
		}
	}
	return 0, topology.ErrUnavailable
}

func (f *fixture) activeWorkers(context.Context, string) map[string]bool { return f.active }

func (f *fixture) coordinator() *Coordinator {
	return New(Config{Queues: f, Catalog: f, Members: f.pool, Leader: f.leader, ActiveWorkers: f.activeWorkers, LookUpTopic: func(name string) (topology.Topic, bool) {
		t, ok := f.topics[name]
		t.Name = name
		return t, ok
	}})
}

func beat(co *Coordinator, principal, id string, epoch int32, topics ...string) (core.ConsumerAssignment, error) {
	return co.Heartbeat(context.Background(), core.Caller{Principal: principal}, core.ShareHeartbeat{Group: "g", MemberID: id, Epoch: epoch, Topics: topics})
}

func TestAssignmentFollowsTheTopics(t *testing.T) {
	f := newFixture()
	co, epoch := f.coordinator(), int32(0)
	expect := func(step, want string, topics ...string) {
		t.Helper()
		a, err := beat(co, "", "m", epoch, topics...)
		got := fmt.Sprint(a.Epoch, f.queue.Topics)
		for _, p := range a.Partitions {
			got += fmt.Sprint(" ", p.Topic, p.Partitions)
		}
		if epoch = a.Epoch; err != nil || got != want {
			t.Fatalf("%s: got %s, %v, want %s", step, got, err, want)
		}
	}
	expect("join", "1 [t] t[0 1]", "u", "t", "t")
	expect("no change", "1 [t]")
	f.topics["u"] = topology.Topic{ID: uuid.UUID{2}, Partitions: 1}
	expect("creation", "2 [t u] t[0 1] u[0]")
	epoch = 1
	expect("lost response", "2 [t u] t[0 1] u[0]")
	delete(f.topics, "t")
	expect("deletion", "3 [t u] u[0]")

	co = f.coordinator()
	if _, err := beat(co, "", "m", epoch); !errors.Is(err, core.ErrUnknownMember) {
		t.Errorf("a new coordinator returned %v for a heartbeat without topics", err)
	}
	expect("full heartbeat at a new coordinator", "4 [t u] u[0]", "u")
}

func TestMembersDivideTheLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		f.topics["t"] = topology.Topic{ID: uuid.UUID{1}, Partitions: 6}
		co := f.coordinator()
		expect := func(members, want string) {
			t.Helper()
			var got string
			for range 2 { // the first round may have new members
				got = ""
				for _, id := range members {
					a, err := beat(co, "", string(id), 0, "t")
					if err != nil {
						t.Fatal(err)
					}
					got += fmt.Sprint(a.Partitions[0].Partitions)
				}
			}
			if got != want {
				t.Errorf("members %s have %s, want %s", members, got, want)
			}
		}
		denied := core.ShareHeartbeat{Group: "g", MemberID: "denied", Topics: []string{"t"}, MayRead: func(string) bool { return false }}
		if _, err := co.Heartbeat(t.Context(), core.Caller{}, denied); err != nil {
			t.Fatal(err)
		}
		expect("a", "[0 1 2 3 4 5]")
		expect("ab", "[0 2 3 5][1 4]")
		expect("abcde", "[0 3][1 4][2 5][0 3][1 4]")
		time.Sleep(11 * time.Second) // the others have crashed
		expect("be", "[0 2 3 5][1 4]")

		f.active = map[string]bool{"b": true} // e hangs
		time.Sleep(5 * time.Second)
		expect("be", "[0 1 2 3 4 5][1 4]")
		f.active = map[string]bool{"b": true, "e": true, "f": true}
		time.Sleep(5 * time.Second)
		expect("fbe", "[2 5][0 2 3 5][1 4]") // f is new, and may be in a crash loop
		time.Sleep(5 * time.Second)
		expect("bef", "[0 3][1 4][2 5]")
	})
}

func TestSilentMemberExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		f.queue.KafkaConfigs = map[string]string{core.ShareSessionConfig: "10000"}
		co := f.coordinator()
		for epoch := range int32(2) {
			if _, err := beat(co, "", "m", epoch, "t"); err != nil {
				t.Fatal(err)
			}
			if time.Sleep(9 * time.Second); !co.HasMembers("g") {
				t.Fatal("the member expired early")
			}
		}
		time.Sleep(time.Second)
		if synctest.Wait(); co.HasMembers("g") || f.pool.Used() != 0 {
			t.Errorf("the member remains, with %d bytes", f.pool.Used())
		}
	})
}

func TestOnePrincipalCannotTakeAllMemory(t *testing.T) {
	co, admitted := newFixture().coordinator(), 0
	for ; ; admitted++ {
		if _, err := beat(co, "greedy", fmt.Sprint(admitted), 0, "t"); errors.Is(err, core.ErrGroupFull) {
			break
		} else if err != nil || admitted > 1000 {
			t.Fatalf("member %d: %v", admitted, err)
		}
	}
	_, stays := beat(co, "greedy", "0", 1)
	_, joins := beat(co, "other", "m", 0, "t")
	if g, err := co.Describe(t.Context(), core.Caller{}, "g"); errors.Join(stays, joins, err) != nil || len(g.Members) != admitted+1 {
		t.Errorf("got %d members after %d, and %v", len(g.Members), admitted, errors.Join(stays, joins, err))
	}
}
