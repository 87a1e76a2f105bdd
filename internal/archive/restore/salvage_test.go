//go:build integration

package restore_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// damagedSource has the intact topic "b", and "a" with three holes, of which one begins the log.
// s.records lacks their records. repair undoes the damage in the store.
func damagedSource(t *testing.T) (s *source, holes [][2]topology.Offset, repair func()) {
	for seed := uint64(0); s == nil || len(s.logs[0].Extents) < 8; seed++ {
		s = newSource(t)
		s.addTopic(rand.New(rand.NewPCG(seed, 1)), "a", 1, 10)
	}
	l, key := s.logs[0], s.store.Keys()[0]
	intact, err := s.store.Get(t.Context(), key, 0, objectstore.ToEnd)
	must(t, err)
	pack, e := slices.Clone(intact), l.Extents
	for _, i := range []int{0, 2, 3} {
		pack[e[i].Pos+e[i].Size/2]++
	}
	last := len(e) - 1
	must(t, s.store.Put(t.Context(), key, pack[:e[last].Pos+1]))
	holes = [][2]topology.Offset{{l.Start, e[0].Next}, {e[1].Next, e[3].Next}, {e[last-1].Next, e[last].Next}}
	s.records["a/0"] = slices.DeleteFunc(s.records["a/0"], func(record string) bool {
		var o topology.Offset
		_, err := fmt.Sscanf(record, "%d=", &o)
		must(t, err)
		return topology.Margins(holes).Skip(o) != o
	})
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "b", 2, 2)
	for _, topic := range s.doc.Topics {
		s.doc.Groups = append(s.doc.Groups, manifest.Group{
			Name: "of-" + topic.Name, Offsets: []manifest.Offset{{Topic: topic.Name, Offset: s.log(topic, 0).End}},
			Settings: &topology.GroupSettingsChange{MaxDeliveries: new(3)},
		})
	}
	s.cut()
	return s, holes, func() { must(t, s.store.Put(t.Context(), key, intact)) }
}

func lostOffsets(r restore.Result) (runs [][2]topology.Offset) {
	for _, l := range r.Lost {
		runs = append(runs, [2]topology.Offset{l.From, l.To})
	}
	return runs
}

func TestA16A17DamagedTopicStaysClosedUntilSalvaged(t *testing.T) {
	t.Parallel()
	s, holes, _ := damagedSource(t)
	b := nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	run := plan(t, s.store, client, restore.Request{})
	err := run.Do(t.Context())
	got := run.Results()
	if !errors.Is(err, restore.ErrIncomplete) || s.checkOpenTopics(b) != 1 || got[0].Restored || !slices.Equal(lostOffsets(got[0]), holes[:1]) ||
		!got[1].Restored || int(got[1].Records) != len(s.records["b/0"])+len(s.records["b/1"]) {
		t.Fatalf("error %v, results %+v", err, got)
	}

	b.Join("of-b", "early", "b") // the intact topic is in use
	s.cut()
	run = plan(t, s.store, client, restore.Request{Salvage: true})
	run.Warn = func(text string) {
		if !strings.HasSuffix(text, "current settings: of-b") {
			t.Errorf("warning: %s", text)
		}
	}
	must(t, run.Do(t.Context()))
	if got := run.Results()[0]; s.checkOpenTopics(b) != 2 || !slices.Equal(lostOffsets(got), holes) || int(got.Records) != len(s.records["a/0"]) {
		t.Errorf("result %+v, want the holes %v and %d records", got, holes, len(s.records["a/0"]))
	}
	var topic core.TopicInfo
	b.Do("GET /v1/topics/a", "", &topic)
	for _, h := range holes {
		if n := topic.MarginsOf(0).Count(h[0], h[1]); n != 0 {
			t.Errorf("%d offsets of the hole %v count as lag", n, h)
		}
	}
}

// The later run has no way to find the holes in the store, and was not asked to salvage.
func TestA16SalvageSurvivesAnInterruption(t *testing.T) {
	t.Parallel()
	s, holes, repair := damagedSource(t)
	b := nodetest.Start(t).Proxy()
	client := connect(t, b.URL, apiclient.Credentials{})
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/finish") {
			return false
		}
		nodetest.Reject(w, http.StatusBadRequest, "injected")
		return true
	})
	if plan(t, s.store, client, restore.Request{Salvage: true}).Do(t.Context()) == nil {
		t.Fatal("no error")
	}
	repair()
	// The proxy keeps rejecting, because a canceled request of the first run can still arrive.
	run := plan(t, s.store, connect(t, b.Broker.URL, apiclient.Credentials{}), restore.Request{})
	must(t, run.Do(t.Context()))
	if got := run.Results()[0]; s.checkOpenTopics(b.Broker) != 2 || !slices.Equal(lostOffsets(got), holes) {
		t.Errorf("result %+v, want the holes %v", got, holes)
	}
}

func TestSalvageSkipsNothingForAnOutageOrAnExpiredCut(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	s.cut()
	outage, expired := plan(t, s.store, client, restore.Request{Salvage: true}), plan(t, s.store, client, restore.Request{Salvage: true})
	s.store.SetFaults(func(_ storetest.Op, key string) storetest.Fault {
		if strings.HasPrefix(key, "packs/") {
			return storetest.Fail
		}
		return storetest.None
	})
	outage.Patience = 0
	if err := outage.Do(t.Context()); !errors.Is(err, storetest.ErrInjected) {
		t.Errorf("during an outage: %v", err)
	}
	s.store.SetFaults(nil)
	for _, key := range s.store.Keys() {
		must(t, s.store.Delete(t.Context(), key))
	}
	if err := expired.Do(t.Context()); !errors.Is(err, cut.ErrExpired) || s.checkOpenTopics(b) > 0 || b.Count("a") != 0 {
		t.Errorf("error %v, and %d offsets", err, b.Count("a"))
	}
}

// The first batch has deleted records, and every second response is lost.
func TestResultCountsEachReadableRecordOnce(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t).Proxy()
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 6, 6)
	s.cut()
	var requests atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.Contains(r.URL.Path, "/partitions/") || r.ContentLength == 0 || requests.Add(1)%2 == 0 {
			return false
		}
		b.Upstream.ServeHTTP(httptest.NewRecorder(), r)
		nodetest.Reject(w, http.StatusGatewayTimeout, "injected")
		return true
	})
	run := plan(t, s.store, connect(t, b.URL, apiclient.Credentials{}), restore.Request{})
	must(t, run.Do(t.Context()))
	want := 0
	for _, records := range s.records {
		want += len(records)
	}
	if got := run.Results()[0].Records; s.checkOpenTopics(b.Broker) != 1 || int(got) != want {
		t.Errorf("%d records, want %d", got, want)
	}
}

func TestResultCountsTheRecordsOfAnUnfinishedTopic(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 3, 6)
	key, first := s.store.Keys()[0], s.logs[0].Extents[0]
	pack, err := s.store.Get(t.Context(), key, 0, objectstore.ToEnd)
	must(t, err)
	pack = slices.Clone(pack)
	pack[first.Pos+first.Size/2]++
	must(t, s.store.Put(t.Context(), key, pack))
	s.cut()
	run := plan(t, s.store, connect(t, b.URL, apiclient.Credentials{}), restore.Request{})
	err = run.Do(t.Context())
	want := len(s.records["a/1"]) + len(s.records["a/2"])
	if got := run.Results()[0]; !errors.Is(err, restore.ErrIncomplete) || got.Restored || want == 0 || int(got.Records) != want {
		t.Errorf("error %v, result %+v, want %d records", err, got, want)
	}
}
