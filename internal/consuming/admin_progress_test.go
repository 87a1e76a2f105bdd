package consuming

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/core/topology"
)

// progress is what Progress tells, as "group topic/partition offset start..end member".
func progress(t *testing.T, s *Service) (lines []string) {
	t.Helper()
	list, err := listProgress(t, s, "")
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(list, func(a, b groupadmin.Progress) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Partition, b.Partition))
	})
	for _, p := range list {
		if p.Committed == 0 {
			t.Errorf("%+v has no time", p)
		}
		lines = append(lines, fmt.Sprintf("%s %s/%d %d %d..%d %s", p.Group, p.Topic.Name, p.Partition, p.Offset, p.Start, p.End, p.Member))
	}
	return lines
}

func TestProgress(t *testing.T) {
	w := newTestBroker(t)
	w.topics.Create("idle", 24)
	topic := w.topics.Create("t", 3)
	w.produce(topic, 0, "1", "2")
	w.produce(topic, 1, "3")
	if got := progress(t, w.s); got != nil || len(w.s.store.LoadedTopics()) != 0 {
		t.Errorf("without groups: %q, %d topics in memory", got, len(w.s.store.LoadedTopics()))
	}
	w.register("c", "g", earliest, "t")
	want := []string{"g t/0 0 0..2 c", "g t/1 0 0..1 c"}
	if got := progress(t, w.s); !slices.Equal(got, want) {
		t.Errorf("before the first poll: %q, want %q", got, want)
	}
	for range 3 {
		w.poll("c")
	}
	want = []string{"g t/0 2 0..2 c", "g t/1 1 0..1 c"}
	if got := progress(t, w.s); !slices.Equal(got, want) {
		t.Errorf("after polls: %q, want %q", got, want)
	}
	w.flush()
	w.restart()
	want = []string{"g t/0 2 0..2 ", "g t/1 1 0..1 "}
	if got := progress(t, w.s); !slices.Equal(got, want) {
		t.Errorf("after a restart: %q, want %q", got, want)
	}
	w.topics.Delete(topic.ID)
	if got := progress(t, w.s); got != nil {
		t.Errorf("the topic is gone: %q", got)
	}
}

// TestProgressKnowsWhatCommitsReached: the end at the moment of the commit, not that of the look.
func TestProgressKnowsWhatCommitsReached(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	w := newTestBroker(t, func(c *testConfig) { c.Now = func() time.Time { return now } })
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.register("d", "h", earliest, "t")
	w.produce(topic, 0, "1", "2")
	w.poll("c")
	w.produce(topic, 0, "3")
	w.poll("c") // commits the first two, while the third waits
	w.produce(topic, 0, "4", "5")
	committed := func() groupadmin.Progress {
		t.Helper()
		list, err := listProgress(t, w.s, "g")
		if err != nil || len(list) != 1 || list[0].Group != "g" {
			t.Fatalf("%+v, %v", list, err)
		}
		return list[0]
	}
	if p := committed(); p.Offset != 2 || p.Reached != 3 || p.End != 5 {
		t.Errorf("%+v", p)
	}
	for range 3 {
		w.poll("c")
	}
	caught := committed()
	if caught.Offset != 5 || caught.Reached != 5 || caught.CaughtUp != caught.Committed {
		t.Errorf("at the end: %+v", caught)
	}
	now = now.Add(time.Minute)
	w.produce(topic, 0, "6")
	w.poll("c")
	w.produce(topic, 0, "7")
	w.poll("c")
	if p := committed(); p.Offset != 6 || p.Reached != 7 || p.CaughtUp != caught.CaughtUp || p.Committed == caught.Committed {
		t.Errorf("behind again: %+v", p)
	}
}

func TestProgressOfWhatIsLedHere(t *testing.T) {
	r := newTestCluster(t)
	topic := r.brokers[0].topics.Create("t", 3)
	r.produceAll(topic, "v")
	r.brokers[0].register("c", "g", earliest, "t")
	r.drain("c", func(i int) *clusterBroker { return r.brokers[i%3] }, true, 6)
	all := map[topology.Partition]int{}
	for _, b := range r.brokers {
		list, err := listProgress(t, b.s, "")
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range list {
			all[p.Partition]++
			if p.Offset != 1 || p.End != 1 {
				t.Errorf("%+v, want it at the end", p)
			}
		}
	}
	if len(all) != 3 || all[0] != 1 || all[1] != 1 || all[2] != 1 {
		t.Errorf("partitions are told %v times, want once each", all)
	}
}

func listProgress(t *testing.T, s *Service, group string) (list []groupadmin.Progress, _ error) {
	err := s.Admin.Progress(t.Context(), group, servedRanges(s), func(p groupadmin.Progress) { list = append(list, p) })
	return list, err
}
