package lag

import (
	"encoding/json"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"testing"
	"time"
)

// cases reads a table of cases from testdata, and the one of the same name in the folder that SKEIN_LAG_CASES names, if it is there.
func cases[T any](t *testing.T, file string) []T {
	t.Helper()
	var all []T
	for _, dir := range []string{"testdata", os.Getenv("SKEIN_LAG_CASES")} {
		if dir == "" {
			continue
		}
		b, err := os.ReadFile(filepath.Join(dir, file))
		if errors.Is(err, fs.ErrNotExist) && dir != "testdata" {
			continue
		}
		var list []T
		if err == nil {
			err = json.Unmarshal(b, &list)
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, list...)
	}
	return all
}

type caseSlot struct {
	Offset    int64  `json:"offset"`
	Timestamp int64  `json:"timestamp"`
	Lag       *int64 `json:"lag"`
	Order     int64  `json:"order"`
	Ms        int64  `json:"t_ms"`
}

type casePartition struct {
	Topic      string      `json:"topic"`
	Partition  int32       `json:"partition"`
	Owner      string      `json:"owner"`
	ClientID   string      `json:"client_id"`
	Offsets    []*caseSlot `json:"offsets"`
	Ends       []int64     `json:"broker_offsets"`
	CurrentLag int64       `json:"current_lag"`
}

func (p *casePartition) window() burrowWindow {
	w := burrowWindow{Ends: p.Ends, Lag: p.CurrentLag, Listed: len(p.Offsets) > 0}
	for _, o := range p.Offsets {
		if o == nil {
			continue
		}
		s := Slot{Offset: o.Offset, Time: o.Timestamp, Lag: Unknown}
		if o.Lag != nil {
			s.Lag = *o.Lag
		}
		w.Commits = append(w.Commits, s)
	}
	return w
}

type caseVerdict struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Status    string  `json:"status"`
	Lag       int64   `json:"current_lag"`
	Complete  float64 `json:"complete"`
}

type evaluatorCase struct {
	Name, Kind, Note string
	casePartition
	Intervals       int             `json:"intervals"`
	Now             int64           `json:"now"`
	AllowedLag      int64           `json:"allowed_lag"`
	MinimumComplete float64         `json:"minimum_complete"`
	Partitions      []casePartition `json:"partitions"`

	Status         string        `json:"expected_status"`
	Complete       float64       `json:"expected_complete"`
	Start          *int64        `json:"expected_start_offset"`
	End            *int64        `json:"expected_end_offset"`
	TotalLag       int64         `json:"expected_totallag"`
	PartitionCount int           `json:"expected_partition_count"`
	MaxLag         *caseVerdict  `json:"expected_maxlag"`
	Verdicts       []caseVerdict `json:"expected_partitions"`
}

func near(a, b float64) bool { return math.Abs(a-b) < 1e-4 }

// TestEvaluatorCases holds the strict mode against what Burrow answers.
func TestEvaluatorCases(t *testing.T) {
	for _, c := range cases[evaluatorCase](t, "evaluator-cases.json") {
		t.Run(c.Name, func(t *testing.T) {
			limits := Limits{Intervals: c.Intervals, AllowedLag: c.AllowedLag, MinimumComplete: c.MinimumComplete, Strict: true}
			now := time.Unix(c.Now, 0)
			if c.Kind == "partition" {
				w := c.window()
				j := evaluateStrict(&w, &limits, now)
				if j.Status.String() != c.Status || !near(j.Complete, c.Complete) {
					t.Errorf("%s, complete %g; want %s, %g (%s)", j.Status, j.Complete, c.Status, c.Complete, c.Note)
				}
				if n := len(w.Commits); n > 0 != (c.Start != nil) || n > 0 && (w.Commits[0].Offset != *c.Start || w.Commits[n-1].Offset != *c.End) {
					t.Errorf("the window does not begin and end with the offsets that are shown")
				}
				return
			}
			if c.Partitions == nil {
				if c.Status != NotFound.String() {
					t.Errorf("a group that is not known; want %s", c.Status)
				}
				return
			}
			var g GroupStatus
			for _, p := range c.Partitions {
				w := p.window()
				limits.Intervals = max(1, len(p.Offsets))
				j := evaluateStrict(&w, &limits, now)
				g.Partitions = append(g.Partitions, PartitionStatus{
					Topic: p.Topic, Partition: p.Partition, Status: j.Status, Complete: j.Complete, Lag: p.CurrentLag, Window: w.Commits,
				})
			}
			Summarize(&g, true)
			if g.Status = max(g.Status, OK); g.Status.String() != c.Status || !near(g.Complete, c.Complete) || g.Lag != c.TotalLag || len(g.Partitions) != c.PartitionCount {
				t.Errorf("%s, complete %g, lag %d, %d partitions; want %s, %g, %d, %d", g.Status, g.Complete, g.Lag, len(g.Partitions),
					c.Status, c.Complete, c.TotalLag, c.PartitionCount)
			}
			if worst := g.Worst(); (worst == nil) != (c.MaxLag == nil) || worst != nil && verdict(worst) != *c.MaxLag && !sameButComplete(verdict(worst), *c.MaxLag) {
				t.Errorf("worst %+v, want %+v", worst, c.MaxLag)
			}
			for i, want := range c.Verdicts {
				if got := verdict(&g.Partitions[i]); !near(got.Complete, want.Complete) || !sameButComplete(got, want) {
					t.Errorf("partition %+v, want %+v", got, want)
				}
			}
		})
	}
}

func verdict(p *PartitionStatus) caseVerdict {
	return caseVerdict{p.Topic, p.Partition, p.Status.String(), p.Lag, p.Complete}
}

func sameButComplete(a, b caseVerdict) bool {
	a.Complete, b.Complete = 0, 0
	return a == b
}

type windowCase struct {
	Name, Note  string
	Intervals   int    `json:"intervals"`
	MinDistance int64  `json:"min_distance_s"`
	ExpireGroup int64  `json:"expire_group_s"`
	Allow       string `json:"group_allowlist"`
	Deny        string `json:"group_denylist"`
	Events      []struct {
		Type, Group, Topic, Owner string
		ClientID                  string `json:"client_id"`
		Partition                 int32
		Count                     int32 `json:"partition_count"`
		Offset, Order             int64
		Ms                        int64 `json:"t_ms"`
	}
	Groups []struct {
		Group      string
		NotFound   bool `json:"not_found_on_fetch"`
		Partitions []struct {
			casePartition
			Window []*caseSlot
		}
	} `json:"expected_groups"`
}

func pattern(s string) []*regexp.Regexp {
	if s == "" {
		return nil
	}
	return []*regexp.Regexp{regexp.MustCompile(s)}
}

// TestWindowCases holds what enters a window in strict mode against what Burrow stores.
func TestWindowCases(t *testing.T) {
	start := time.Unix(1_700_000_000, 0)
	for _, c := range cases[windowCase](t, "window-cases.json") {
		t.Run(c.Name, func(t *testing.T) {
			s, err := NewState(Config{
				Cluster: "c", Limits: Limits{Intervals: c.Intervals, Strict: true}, MinDistance: time.Duration(c.MinDistance) * time.Second,
				ExpireGroup: time.Duration(c.ExpireGroup) * time.Second, Allow: pattern(c.Allow), Deny: pattern(c.Deny),
				Now: func() time.Time { return start.Add(time.Hour) },
			})
			if err != nil {
				t.Fatal(err)
			}
			counts := map[string]int32{}
			for _, e := range c.Events {
				switch e.Type {
				case "broker_offset":
					if e.Count > counts[e.Topic] {
						counts[e.Topic] = e.Count
						s.mu.Lock()
						s.topicOf(e.Topic, e.Count)
						s.mu.Unlock()
					}
					s.Observe(Ends{Partitions: []PartitionEnd{{Topic: e.Topic, Partition: e.Partition, End: e.Offset}}})
				case "commit":
					s.Observe(Commits{[]Commit{{
						Group: e.Group, Topic: e.Topic, Partition: e.Partition, Offset: e.Offset, Order: e.Order, Time: start.Add(time.Duration(e.Ms) * time.Millisecond),
					}}})
				case "owner":
					s.Observe(Members{Group: e.Group, Members: []Member{{Host: e.Owner, ClientID: e.ClientID, Partitions: []TopicPartitions{{e.Topic, []int32{e.Partition}}}}}})
				case "clear_owners":
					s.Observe(Members{Group: e.Group})
				case "delete_topic":
					s.dropTopic(e.Topic, s.cfg.Now())
					delete(counts, e.Topic)
				case "delete_group":
					s.Observe(GroupGone{e.Group})
				default:
					t.Fatalf("event %q is not known", e.Type)
				}
			}
			if got := s.Groups(); len(got) != len(c.Groups) {
				t.Fatalf("groups %q, want %d", got, len(c.Groups))
			}
			for _, want := range c.Groups {
				got, ok := s.Group(want.Group)
				if ok == want.NotFound || len(got.Partitions) != len(want.Partitions) {
					t.Fatalf("group %q: found %v with %d partitions, want %v, %d", want.Group, ok, len(got.Partitions), !want.NotFound, len(want.Partitions))
				}
				for i, w := range want.Partitions {
					p := got.Partitions[i]
					if p.Topic != w.Topic || p.Partition != w.Partition || p.Owner != w.Owner || p.ClientID != w.ClientID || p.Lag != w.CurrentLag {
						t.Errorf("partition %+v, want %+v", p, w.casePartition)
					}
					var slots []Slot
					for _, o := range w.Window {
						if o != nil {
							lag := int64(Unknown)
							if o.Lag != nil {
								lag = *o.Lag
							}
							slots = append(slots, Slot{Offset: o.Offset, Order: o.Order, Time: start.UnixMilli() + o.Ms, Lag: lag, Seen: start.Add(time.Hour).UnixMilli()})
						}
					}
					if len(slots)+len(p.Window) > 0 && !reflect.DeepEqual(p.Window, slots) {
						t.Errorf("window\n%+v, want\n%+v (%s)", p.Window, slots, c.Note)
					}
				}
			}
		})
	}
}
