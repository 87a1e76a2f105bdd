package consuming

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// filteredLetters is a graveyard with a hook that sees, and may fail, each write.
type filteredLetters struct {
	graveyard
	before func(topic string, r recordbatch.Record) error
}

func (f *filteredLetters) Write(ctx context.Context, group, topic, key string, r recordbatch.Record) error {
	if err := f.before(topic, r); err != nil {
		return err
	}
	return f.graveyard.Write(ctx, group, topic, key, r)
}

func (w *testBroker) configureGroup(group, patch string) {
	w.t.Helper()
	if _, err := w.s.Admin.PatchGroup(w.t.Context(), group, []byte(patch)); err != nil {
		w.t.Fatal(err)
	}
}

// nackValues produces values to a new topic t, has consumer c of group g nack them all, and lets the
// broker react. It returns the topic and the poll ID.
func (w *testBroker) nackValues(settings string, values ...string) (topology.Topic, string) {
	w.t.Helper()
	topic := w.topics.Create("t", 1)
	w.configureGroup("g", settings)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, values...)
	_, id := w.pollRecords("c", "none")
	mustStatus(w.t, w.nack("c", id, ""), 204)
	time.Sleep(time.Second)
	return topic, id
}

func letterHeader(r recordbatch.Record, key string) string {
	for _, h := range r.Headers {
		if h.Key == key {
			return string(h.Value)
		}
	}
	return ""
}

func TestStuckDeadLettersAreVisibleAndBlockNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var repaired atomic.Bool
		yard := &filteredLetters{before: func(_ string, r recordbatch.Record) error {
			if string(r.Value) == "stuck" && !repaired.Load() {
				return errors.New("no leader")
			}
			return nil
		}}
		r := newTestCluster(t, func(c *testConfig) { c.DeadLetters = yard })
		defer r.run()()
		const stuck = 50 // several times the failures that end a pass
		r.brokers[0].nackValues(`{"maxDeliveries":1}`, append(slices.Repeat([]string{"stuck"}, stuck), "1", "2")...)
		check := func(written int, want topology.DeadLetterStatus) {
			t.Helper()
			g, _ := r.brokers[1].s.Admin.Group(t.Context(), "g")
			if got := g.Partitions[0].DeadLetterStatus; got != want || yard.count() != written {
				t.Errorf("%d written and %+v, want %d and %+v", yard.count(), got, written, want)
			}
		}
		check(2, topology.DeadLetterStatus{StuckDeadLetters: stuck, DeadLetterError: "no leader"})
		repaired.Store(true)
		time.Sleep(6 * time.Second) // three attempts
		check(stuck+2, topology.DeadLetterStatus{})
	})
}

func TestOversizedDeadLetterBecomesReference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yard := &filteredLetters{before: func(_ string, r recordbatch.Record) error {
			if r.Value != nil {
				return topology.ErrTooLarge
			}
			return nil
		}}
		w := newTestBroker(t, func(c *testConfig) { c.DeadLetters = yard })
		defer w.run()()
		w.nackValues(`{"maxDeliveries":1}`, "huge")
		if yard.count() != 1 || letterHeader(yard.letters[0], deadletter.HeaderOmitted) != "5" || letterHeader(yard.letters[0], deadletter.HeaderOffset) != "0" {
			t.Errorf("dead letters: %+v", yard.letters)
		}
	})
}

func TestDeadLetterCyclesEnd(t *testing.T) {
	const sink = topology.DeadLetterCycleTopic
	for name, tc := range map[string]struct {
		targets map[string]string // by source topic
		path    string            // header of the first record
		want    []string
	}{
		"source":          {map[string]string{"a": "a"}, "", []string{sink}},
		"two groups":      {map[string]string{"a": "b", "b": "a"}, "", []string{"b", sink}},
		"sink consumed":   {map[string]string{"a": "a", sink: "a"}, "", []string{sink}},
		"forged path":     {map[string]string{"a": "b"}, "b,a", []string{"b"}},
		"replayed letter": {map[string]string{"a": "b"}, "a,b", []string{"b"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				yard := &filteredLetters{}
				w := newTestBroker(t, func(c *testConfig) { c.DeadLetters = yard })
				topics := map[string]topology.Topic{"a": w.topics.Create("a", 1), "b": w.topics.Create("b", 1), sink: w.topics.Create(sink, 1)}
				yard.before = func(name string, r recordbatch.Record) error {
					topic := topics[name]
					w.logs.Add(topic.Log(0), r)
					return nil
				}
				defer w.run()()
				for source, target := range tc.targets {
					w.configureGroup(source, `{"maxDeliveries":1,"deadLetterTopic":"`+target+`"}`)
					w.register(source, source, earliest, source)
				}
				_ = yard.before("a", recordbatch.Record{Value: []byte("1"), Headers: []recordbatch.RecordHeader{
					{Key: deadletter.HeaderPath, Value: []byte(tc.path)}, {Key: deadletter.HeaderSentBack, Value: []byte("0")},
				}})
				for range 5 {
					for source := range tc.targets {
						if got, id := w.pollRecords(source, "none"); len(got) > 0 {
							mustStatus(t, w.nack(source, id, ""), 204)
						}
					}
					time.Sleep(time.Second)
				}
				if yard.count() == 0 || !slices.Equal(yard.topics, tc.want) || w.s.store.PendingRetries() != 0 {
					t.Fatalf("written to %v, want %v and no pending retry", yard.topics, tc.want)
				}
				if letterHeader(yard.letters[0], deadletter.HeaderSentBack) != "" {
					t.Error("the letter kept a header that hides it from the CLI")
				}
			})
		})
	}
}

func TestRepeatedNackWritesOneDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yard := &graveyard{}
		w := newTestBroker(t, withGraveyard(yard))
		defer w.run()()
		_, id := w.nackValues(`{"maxDeliveries":2,"retryDelay":"0s"}`, "1")
		_, id = w.pollRecords("c", id)
		for range 3 {
			mustStatus(t, w.nack("c", id, ""), 204)
			time.Sleep(time.Second)
		}
		if got, _ := w.pollRecords("c", id); len(got) != 0 || yard.count() != 1 {
			t.Errorf("redelivered %v with %d dead letters", got, yard.count())
		}
	})
}

func TestFailoverAfterDeadLetterWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yard := &filteredLetters{}
		r := newTestCluster(t, func(c *testConfig) { c.DeadLetters = yard })
		var writes atomic.Int32
		yard.before = func(string, recordbatch.Record) error {
			if writes.Add(1) == 1 {
				r.lead(0, 1)
			}
			return nil
		}
		defer r.run()()
		r.brokers[0].nackValues(`{"maxDeliveries":1}`, "1")
		time.Sleep(15 * time.Second) // three times the delay of the background load
		if writes.Load() != 2 || yard.count() != 1 {
			t.Errorf("%d writes stored %d dead letters, want 2 and 1", writes.Load(), yard.count())
		}
	})
}

func TestRetentionDeadLettersPendingRetries(t *testing.T) {
	for name, tc := range map[string]struct {
		fail    error
		start   topology.Offset
		letters int
	}{
		"written":   {nil, 2, 2},
		"stuck":     {topology.ErrUnavailable, 0, 0},
		"disk full": {topology.ErrDiskFull, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				yard := &graveyard{fail: tc.fail}
				var skew atomic.Int64
				w := newTestBroker(t, withGraveyard(yard), func(c *testConfig) {
					c.Now = func() time.Time { return time.Now().Add(time.Duration(skew.Load())) }
				})
				stop := w.run()
				topic, _ := w.nackValues(`{"retryDelay":"2d","retryDelayMax":"1w"}`, "0", "1", "2")
				stop()
				w.restart()
				defer w.run()()
				if got := w.s.BeforeRetain(topic.Log(0), 2); got != 0 {
					t.Fatalf("retention may move to %d before the letters are written", got)
				}
				time.Sleep(3 * time.Second)
				if got := w.s.BeforeRetain(topic.Log(0), 2); got != tc.start || yard.count() != tc.letters {
					t.Errorf("start %d with %d letters, want %d with %d", got, yard.count(), tc.start, tc.letters)
				}
				skew.Store(int64(offsets.MaxRetentionHold))
				if got := w.s.BeforeRetain(topic.Log(0), 2); got != 2 {
					t.Errorf("retention is still held at %d", got)
				}
			})
		})
	}
}

func TestDefaultDeadLetterTopicIsValidAndDistinct(t *testing.T) {
	long := strings.Repeat("g", 254)
	seen := map[string]bool{}
	for _, group := range []string{long + "a", long + "b", "a/b", "a b", "a-b", "..", "__x", strings.Repeat("語", 85)} {
		set := topology.DefaultGroupSettings(group)
		if err := set.Check(); err != nil || seen[set.DeadLetterTopic] {
			t.Errorf("group %q has topic %q: %v", group, set.DeadLetterTopic, err)
		}
		seen[set.DeadLetterTopic] = true
	}
}

func TestNackAcceptsBOMAndDays(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, "0")
	w.register("c", "g", earliest, "t")
	_, id := w.pollRecords("c", "none")
	mustStatus(t, w.do(t.Context(), "POST", "/v1/consumer/nack?consumerId=c", "", "\ufeff"+`{"delay":"1d","ack":"`+id+`"}`), 204)
	if r := w.s.store.Topic(topic).Lookup(0).Retry("g", 0); r.Due-r.FailedAt != (24 * time.Hour).Milliseconds() {
		t.Errorf("retry: %+v", r)
	}
}
