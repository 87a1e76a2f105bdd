package standby

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// twoLeaders is a cluster in which each of two brokers leads a range. It is seen from broker 0.
type twoLeaders struct {
	call.Ring
	peer call.Handlers
}

func (twoLeaders) Leaders() []call.Leader {
	return []call.Leader{{Range: token.Range{Start: 0, End: 1}}, {Range: token.Range{Start: 1, End: 0}, Broker: 1}}
}

func (twoLeaders) Serving(context.Context, token.Range, call.Needs) (topology.Version, error) {
	return 1, nil
}

func (c twoLeaders) Call(ctx context.Context, _ topology.Ordinal, name string, body []byte) ([]byte, error) {
	response, err := c.peer[name](ctx, 0, body)
	if len(response) > groupPageBytes+256<<10 {
		return nil, topology.ErrTooLarge
	}
	return response, err
}

// storedGroups has the offset 7 in one partition of each topic, for each group.
type storedGroups struct {
	LocalGroups
	groups, topics []string
	partition      int64
	failure        error
}

func (storedGroups) CheckCurrent(context.Context) error  { return nil }
func (storedGroups) Subscribed() []topology.GroupSummary { return nil }

func (storedGroups) CachedSettings(_ context.Context, group string) (topology.GroupSettings, error) {
	return topology.DefaultGroupSettings(group), nil
}

func (s storedGroups) ScanNative(_ context.Context, _ call.Ranges, yield func(manifest.GroupOffsets)) error {
	for _, group := range s.groups {
		for _, topic := range s.topics {
			yield(manifest.GroupOffsets{Name: group, Topics: []manifest.TopicOffsets{{Topic: topic, Offsets: [][2]int64{{s.partition, 7}}}}})
		}
	}
	return s.failure
}

// exporterOf serves the topics "t" and "u", the queue "q" and the schedule "s". It denies the given names.
func exporterOf(here, peer storedGroups, denied ...string) *Exporter {
	peerSet := call.NewSet(1, nil)
	cluster := twoLeaders{peer: peerSet.Calls()}
	NewGroups(peerSet, cluster, peer)
	return &Exporter{
		Cluster:      Cluster{topicView{}, new(fakeQueues), new(fakeSchedules)},
		Groups:       NewGroups(call.NewSet(0, cluster), cluster, here),
		FeatureLevel: func() topology.FeatureLevel { return topology.LatestLevel },
		CheckPolicy:  func() error { return nil },
		Defaults:     func() string { return "" },
		ListTopics: func() []topology.Topic {
			return []topology.Topic{{Name: "t", ID: uuid.UUID{1}}, {Name: "u", ID: uuid.UUID{2}}}
		},
		Permits: func(_ core.Caller, _ core.Operation, _ core.ResourceType, name string) bool {
			return !slices.Contains(denied, name)
		},
		Authorize: func(_ core.Caller, _ core.Operation, resource core.ResourceType, _ string) error {
			if slices.Contains(denied, string(resource)) {
				return topology.ErrForbidden
			}
			return nil
		},
	}
}

// items lists the names in the first page of a part.
func items(t *testing.T, e *Exporter, r manifest.ExportRequest) string {
	t.Helper()
	page, err := e.Export(t.Context(), core.Caller{}, r)
	if err != nil {
		return "error"
	}
	var names []string
	for _, b := range page.Buckets {
		for name := range b.Topics {
			names = append(names, name)
		}
		for name := range b.Revisions {
			names = append(names, name)
		}
		for _, q := range b.Queues {
			names = append(names, q.Name)
		}
		for _, s := range b.Schedules {
			names = append(names, s.Name)
		}
		for _, g := range b.Groups {
			for _, topic := range g.Topics {
				names = append(names, g.Name+"/"+topic.Topic)
			}
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestExportKeepsThePermissions(t *testing.T) {
	stored := storedGroups{groups: []string{"g", "h"}, topics: []string{"t", "u"}}
	for denied, want := range map[string][3]string{
		"":                           {"t u", "g/t g/u h/t h/u", "q s t u"},
		"t":                          {"u", "g/u h/u", "u"},
		"g":                          {"t u", "h/t h/u", "q s t u"},
		"q":                          {"t u", "g/t g/u h/t h/u", "u"}, // a standby would delete the queue if t were covered
		string(core.ResourceCluster): {"t u", "g/t g/u h/t h/u", "error"},
	} {
		e := exporterOf(stored, storedGroups{}, denied)
		for i, part := range []manifest.ExportPart{manifest.ExportTopics, manifest.ExportGroups, manifest.ExportJobs} {
			if got := items(t, e, manifest.ExportRequest{Part: part}); got != want[i] {
				t.Errorf("%s without access to %q: %q, want %q", part, denied, got, want[i])
			}
		}
	}
}

func TestM15ExportIsCompleteOrFails(t *testing.T) {
	stored := storedGroups{groups: []string{"g"}, topics: []string{"t"}}
	groups := manifest.ExportRequest{Part: manifest.ExportGroups}

	e := exporterOf(stored, storedGroups{failure: topology.ErrUnavailable})
	synctest.Test(t, func(t *testing.T) {
		if got := items(t, e, groups); got != "error" {
			t.Errorf("with a range missing: %q", got)
		}
	})
	if got := items(t, e, manifest.ExportRequest{Part: manifest.ExportJobs}); got != "q s t u" {
		t.Errorf("the jobs beside failing groups: %q", got)
	}

	e = exporterOf(stored, storedGroups{}, "g")
	e.CheckPolicy = func() error { return errors.New("no ACLs") }
	if got := items(t, e, groups); got != "error" {
		t.Errorf("without ACLs: %q", got)
	}
}

func TestExportOmitsUnchangedBuckets(t *testing.T) {
	r := manifest.ExportRequest{Part: manifest.ExportGroups, Have: map[int]string{}}
	before := storedGroups{groups: []string{"a", "b", "gone"}, topics: []string{"t"}}
	page, err := exporterOf(before, storedGroups{}).Export(t.Context(), core.Caller{}, r)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range page.Buckets {
		r.Have[b.Index] = b.Digest
	}

	e := exporterOf(storedGroups{groups: []string{"b", "a"}, topics: []string{"t"}}, storedGroups{groups: []string{"b"}, topics: []string{"u"}})
	page, err = e.Export(t.Context(), core.Caller{}, r)
	if got := items(t, e, r); err != nil || got != "b/t b/u" || len(page.Buckets) != 2 {
		t.Errorf("got %q in %+v, error %v; want the changed group, and an empty bucket", got, page, err)
	}
}

// The leaders' pages end at different groups, and all groups fit into no single call or response.
func TestGroupsArriveInPages(t *testing.T) {
	var names []string
	for i := range 48 {
		names = append(names, fmt.Sprintf("%02d%s", i, strings.Repeat("x", 100<<10)))
	}
	here := storedGroups{groups: names[4:], topics: []string{"t"}}
	e := exporterOf(here, storedGroups{groups: names, topics: []string{"t"}, partition: 1})

	offsets, pages := 0, 0
	for r := (manifest.ExportRequest{Part: manifest.ExportGroups}); r.From < manifest.ExportBuckets; pages++ {
		page, err := e.Export(t.Context(), core.Caller{}, r)
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range page.Buckets {
			for _, g := range b.Groups {
				offsets += len(g.Topics[0].Offsets)
			}
		}
		r.From = page.Next
	}
	if offsets != 48+44 || pages < 2 {
		t.Errorf("got %d offsets in %d pages", offsets, pages)
	}
}

// orderedQueue is the only queue of a source.
type orderedQueue struct {
	Queues
	queue topology.Queue
}

func (q orderedQueue) Definitions(context.Context) ([]manifest.Queue, error) {
	return []manifest.Queue{{Queue: q.queue}}, nil
}

// A standby of release 0.10.0 may still be at level 8.
func TestExportAsksOnlyForTheLevelThatItsQueuesNeed(t *testing.T) {
	for ordering, want := range map[string]topology.FeatureLevel{topology.OrderingKey: 8, topology.OrderingLatest: 9} {
		queue := topology.Queue{Name: "q", Topics: []string{"t"}}
		queue.Ordering = ordering
		e := exporterOf(storedGroups{}, storedGroups{})
		e.Queues = orderedQueue{queue: queue}
		page, err := e.Export(t.Context(), core.Caller{}, manifest.ExportRequest{Part: manifest.ExportJobs})
		if err != nil || page.Level != want {
			t.Errorf("ordering %s: got %+v, %v; want level %d", ordering, page, err, want)
		}
	}
}

func TestBrokerThatHasNotJoinedExportsNothing(t *testing.T) {
	e := exporterOf(storedGroups{}, storedGroups{})
	e.FeatureLevel = func() topology.FeatureLevel { return topology.LevelUnknown }
	_, ofTopics := e.Export(t.Context(), core.Caller{}, manifest.ExportRequest{Part: manifest.ExportTopics})
	_, ofLedgers := e.Ledgers(t.Context(), core.Caller{}, manifest.LedgersRequest{Topic: "t"})
	if !errors.Is(ofTopics, topology.ErrUnavailable) || !errors.Is(ofLedgers, topology.ErrUnavailable) {
		t.Errorf("got %v and %v", ofTopics, ofLedgers)
	}
}
