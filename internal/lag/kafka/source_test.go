package kafka

import (
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// modes are the two ways to hear of commits, each on a cluster where it is the one that auto chooses.
var modes = []struct {
	name      string
	withTopic bool
}{{"topic", true}, {"admin", false}}

func TestBehaviourOfConsumersGivesTheVerdicts(t *testing.T) {
	integration.Simulation(t)
	for _, mode := range modes {
		t.Run(mode.name, func(t *testing.T) {
			inBubble(t, mode.withTopic, func(f *fake) {
				time.Sleep(time.Minute) // some records to go back to
				state := f.state()
				_, stop := f.watch(state, lag.KafkaSettings{})
				defer stop()

				defer f.consume("good", func(_ int, end int64) int64 { return end })()
				defer f.consume("slow", func(round int, _ int64) int64 { return int64(100 + 10*round) })()
				defer f.consume("stuck", func(int, int64) int64 { return 100 })()
				defer f.consume("back", func(round int, _ int64) int64 { return int64(1000 + 10*(round%40)) })()
				dead := f.consume("dead", func(_ int, end int64) int64 { return end - 5 })

				time.Sleep(2 * time.Minute)
				dead()
				f.expect(state, "good", lag.OK)
				f.expect(state, "slow", lag.Warn)
				f.expect(state, "stuck", lag.Stall)
				f.expect(state, "dead", lag.Stop)
				f.expect(state, "back", lag.Rewind)
				f.expect(state, "good", lag.OK)
			})
		})
	}
}

// During each of these events no verdict may be wrong, and what is gone may not stay.
func TestEventsOfTheCluster(t *testing.T) {
	integration.Simulation(t)
	keepsUp := func(_ int, end int64) int64 { return end }
	for _, mode := range modes {
		for _, event := range []struct {
			name string
			run  func(f *fake, state *lag.State)
		}{
			{"topic deleted and made again", func(f *fake, state *lag.State) {
				stop := f.consume("g", keepsUp)
				f.expect(state, "g", lag.OK)
				time.Sleep(time.Minute)
				stop()
				if err := f.DeleteTopic(orders); err != nil {
					f.t.Fatal(err)
				}
				f.expectGone(state, "g", orders)
				if err := f.CreateTopic(orders, 2, nil); err != nil {
					f.t.Fatal(err)
				}
				defer f.consume("g", keepsUp)()
				f.expectCommits(state, "g", orders)
				f.always(state, "g", lag.OK, time.Minute)
			}},
			{"topic made again at once", func(f *fake, state *lag.State) {
				stop := f.consume("g", keepsUp)
				f.expectCommits(state, "g", orders)
				time.Sleep(2 * time.Minute)
				before, _ := state.TopicEnds(orders)
				stop()
				if err := errors.Join(f.DeleteTopic(orders), f.CreateTopic(orders, 2, nil)); err != nil {
					f.t.Fatal(err)
				}
				f.cl.PurgeTopicsFromClient(orders) // the client takes no topic for another one of that name
				defer f.consume("g", keepsUp)()
				time.Sleep(20 * time.Second)
				if after, _ := state.TopicEnds(orders); after[0] >= before[0] {
					f.t.Errorf("ends %v after %v", after, before)
				}
				f.expectCommits(state, "g", orders)
				f.always(state, "g", lag.OK, 2*time.Minute)
			}},
			{"group deleted", func(f *fake, state *lag.State) {
				stop := f.consume("g", func(_ int, end int64) int64 { return end - 10 })
				f.expectCommits(state, "g", orders)
				stop()
				f.expect(state, "g", lag.Stop)
				if _, err := f.admin.DeleteGroup(f.ctx, "g"); err != nil {
					f.t.Fatal(err)
				}
				time.Sleep(2 * time.Minute)
				if groups := state.Groups(); len(groups) != 0 {
					f.t.Errorf("groups %v are still there", groups)
				}
			}},
			{"cluster away and back", func(f *fake, state *lag.State) {
				defer f.consume("g", keepsUp)()
				defer f.consume("slow", func(round int, _ int64) int64 { return int64(10 * round) })()
				f.expect(state, "slow", lag.Warn)
				f.away.Store(true)
				time.Sleep(time.Minute)
				if h := state.Report().Health; h.Up || h.Err == nil {
					f.t.Errorf("away, but the state is %+v", h)
				}
				f.always(state, "g", lag.OK, 10*time.Minute) // nobody can commit, which says nothing about the group
				f.always(state, "slow", lag.Warn, time.Second)
				f.away.Store(false)
				f.always(state, "slow", lag.Warn, time.Minute)
				if h := state.Report().Health; !h.Up || h.Err != nil {
					f.t.Errorf("back, but the state is %+v", h)
				}
				f.always(state, "g", lag.OK, time.Minute)
				if got, _ := state.Group("g"); time.Since(time.UnixMilli(got.Partitions[0].Window[len(got.Partitions[0].Window)-1].Time)) > 30*time.Second {
					f.t.Errorf("no commit since the cluster is back: %+v", got)
				}
			}},
			{"leaders moved", func(f *fake, state *lag.State) {
				defer f.consume("g", keepsUp)()
				f.expectCommits(state, "g", orders)
				for range 5 {
					f.ShufflePartitionLeaders()
					f.RehashCoordinators()
					before, _ := state.TopicEnds(orders)
					f.always(state, "g", lag.OK, 40*time.Second)
					if after, _ := state.TopicEnds(orders); after[0] <= before[0] || after[1] <= before[1] {
						f.t.Errorf("ends stay at %v", after)
					}
				}
			}},
		} {
			t.Run(mode.name+"/"+event.name, func(t *testing.T) {
				inBubble(t, mode.withTopic, func(f *fake) {
					state := f.state()
					_, stop := f.watch(state, lag.KafkaSettings{})
					defer stop()
					event.run(f, state)
				})
			})
		}
	}
}

// A broker that the monitor cannot reach hides what it leads, and nothing else.
func TestABrokerOutOfReach(t *testing.T) {
	integration.Simulation(t)
	for _, mode := range modes {
		t.Run(mode.name, func(t *testing.T) {
			inBubble(t, mode.withTopic, func(f *fake) {
				defer f.consume("g", func(_ int, end int64) int64 { return end })()
				near := f.admin.FindGroupCoordinators(f.ctx, "g")["g"].NodeID
				far := (near + 1) % int32(len(ports))
				err := errors.Join(f.MoveTopicPartition(orders, 0, near), f.MoveTopicPartition(orders, 1, far))
				if mode.withTopic {
					err = errors.Join(err, f.MoveTopicPartition(offsetsTopic, 'g'%4, near))
				}
				if err != nil {
					t.Fatal(err)
				}
				f.hidden.Store(int32(ports[far]))
				state := f.state()
				_, stop := f.watch(state, lag.KafkaSettings{})
				defer stop()
				f.expectCommits(state, "g", orders)
				f.always(state, "g", lag.Warn, 5*time.Minute) // a minute between two looks makes few commits
				if r := state.Report(); !r.Health.Ready || time.Since(r.Ends) > time.Minute {
					t.Errorf("ready %v, ends from %v ago", r.Health.Ready, time.Since(r.Ends))
				}
			})
		})
	}
}

// A monitor that starts again goes on where it was, and hears of what happened meanwhile.
func TestSnapshotAndResume(t *testing.T) {
	inBubble(t, true, func(f *fake) {
		defer f.consume("g", func(_ int, end int64) int64 { return end })()
		state := f.state()
		_, stop := f.watch(state, lag.KafkaSettings{})
		f.expectCommits(state, "g", orders)
		time.Sleep(time.Minute)
		stop()
		snapshot, err := state.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		before, _ := state.Group("g")
		time.Sleep(20 * time.Second)

		next := f.state()
		if err := next.Restore(snapshot); err != nil {
			t.Fatal(err)
		}
		recorded := &recorder{Sink: next}
		_, stop = f.watch(recorded, lag.KafkaSettings{})
		defer stop()
		time.Sleep(15 * time.Second)
		after, _ := next.Group("g")
		old, now := before.Partitions[0].Window, after.Partitions[0].Window
		if len(now) != len(old) || now[0].Order <= old[0].Order || !slices.Contains(old, now[0]) {
			t.Errorf("the window went from %v to %v", old, now)
		}
		for _, c := range recorded.commits() {
			if c.Order <= old[len(old)-1].Order && c.Partition == 0 {
				t.Errorf("a commit was read again: %+v", c)
			}
		}
		if !next.Report().Health.Ready {
			t.Error("not ready")
		}
	})
}

// recorder keeps what passes through it.
type recorder struct {
	lag.Sink
	mu   sync.Mutex
	seen []lag.Observation
}

func (r *recorder) Observe(seen ...lag.Observation) {
	r.mu.Lock()
	r.seen = append(r.seen, seen...)
	r.mu.Unlock()
	r.Sink.Observe(seen...)
}

func (r *recorder) commits() (all []lag.Commit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.seen {
		if c, ok := o.(lag.Commits); ok {
			all = append(all, c.Commits...)
		}
	}
	return all
}

func TestRecordsTellWhenTheyWereWritten(t *testing.T) {
	inBubble(t, false, func(f *fake) {
		began := time.Now()
		time.Sleep(time.Minute)
		source, stop := f.watch(f.state(), lag.KafkaSettings{})
		defer stop()
		time.Sleep(10 * time.Second)
		times, err := source.Written(f.ctx, []lag.Place{{Topic: orders, Offset: 100}, {Topic: orders, Partition: 1, Offset: 1 << 40}, {Topic: "none"}})
		if err != nil || len(times) != 3 {
			t.Fatal(times, err)
		}
		if age := times[0].Sub(began); age < 9*time.Second || age > 12*time.Second || !times[1].IsZero() || !times[2].IsZero() {
			t.Errorf("the hundredth record was written after %v; others %v", age, times[1:])
		}
	})
}

// When Kafka writes commits in a way that we do not know, their positions are asked for instead.
func TestUnknownVersionsEndInAsking(t *testing.T) {
	inBubble(t, true, func(f *fake) {
		defer f.consume("g", func(_ int, end int64) int64 { return end })()
		f.unknown.Store(true)
		state := f.state()
		_, stop := f.watch(state, lag.KafkaSettings{})
		defer stop()
		f.expectCommits(state, "g", orders)
		if n := state.Report().Skipped["value_version"]; n < strange {
			t.Errorf("%d records skipped", n)
		}
	})
}

// Kafka ends a classic group and begins one of the new protocol in one batch when its members change over. Positions stay.
func TestAGroupThatChangesProtocolIsNotGone(t *testing.T) {
	tr := translator{
		topic: func([16]byte) string { return orders }, current: func(Record) bool { return true },
		orders: map[int32]int64{}, members: map[string]map[string]lag.Member{},
	}
	gone := &kgo.Record{Key: []byte("\x00\x02\x00\x01g")}
	begins := &kgo.Record{Key: []byte("\x00\x03\x00\x01g"), Value: []byte{0, 0, 0, 0, 0, 1, 0}}
	if out := tr.translate(0, []*kgo.Record{gone, begins}, true); len(out.seen) != 0 {
		t.Errorf("a change of protocol means %+v", out.seen)
	}
	if out := tr.translate(0, []*kgo.Record{gone}, true); !reflect.DeepEqual(out.seen, []lag.Observation{lag.GroupGone{Group: "g"}}) {
		t.Errorf("the end of a group means %+v", out.seen)
	}
}

func TestVersionsOfKafka(t *testing.T) {
	for _, version := range []struct {
		name string
		max  *kversion.Versions
	}{{"1.0", kversion.V1_0_0()}, {"2.4", kversion.V2_4_0()}, {"3.6", kversion.V3_6_0()}} {
		for _, mode := range modes {
			t.Run(version.name+"/"+mode.name, func(t *testing.T) {
				inBubble(t, mode.withTopic, func(f *fake) {
					defer f.consume("g", func(_ int, end int64) int64 { return end })()
					state := f.state()
					_, stop := f.watch(state, lag.KafkaSettings{})
					defer stop()
					f.expectCommits(state, "g", orders)
					f.always(state, "g", lag.OK, time.Minute)
				}, kfake.MaxVersions(version.max))
			})
		}
	}
}

// An open transaction in the offsets topic does not block readiness.
func TestAnOpenTransactionIsNotWaitedFor(t *testing.T) {
	inBubble(t, true, func(f *fake) {
		defer f.consume("g", func(_ int, end int64) int64 { return end })()
		open := f.client(kgo.TransactionalID("open"), kgo.TransactionTimeout(15*time.Minute))
		defer open.Close()
		if err := open.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		record := &kgo.Record{Topic: offsetsTopic, Partition: ('g' + 1) % 4, Key: commitKey("h", orders, 0), Value: commitValue([16]byte{}, 1)}
		if err := open.ProduceSync(f.ctx, record).FirstErr(); err != nil {
			t.Fatal(err)
		}
		state := f.state()
		_, stop := f.watch(state, lag.KafkaSettings{})
		defer stop()
		f.expectCommits(state, "g", orders)
		time.Sleep(2 * time.Minute)
		if !state.Report().Health.Ready {
			t.Error("not ready after two minutes")
		}
	})
}

// A broker that takes questions for records of the offsets topic and never has any is left for new connections.
func TestAReaderThatStopsIsNoticed(t *testing.T) {
	integration.Simulation(t)
	inBubble(t, true, func(f *fake) {
		defer f.consume("g", func(_ int, end int64) int64 { return end })()
		state := f.state()
		_, stop := f.watch(state, lag.KafkaSettings{})
		defer stop()
		f.expectCommits(state, "g", orders)
		f.mute.Store(true)
		time.Sleep(3 * time.Minute)
		if n := state.Report().Skipped["reading"]; n == 0 {
			t.Error("nobody noticed")
		}
		f.mute.Store(false)
		time.Sleep(time.Minute)
		got, _ := state.Group("g")
		if last, ok := got.Partitions[0].Committed(); !ok || time.Since(time.UnixMilli(last.Time)) > 20*time.Second {
			t.Errorf("no commits since: %+v", got)
		}
	})
}
