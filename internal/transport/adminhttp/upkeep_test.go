package adminhttp_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

func upkeepWorld() *world {
	return &world{topics: map[string]topology.Topic{"orders": topicA}, groups: map[string]topology.GroupDetail{
		"billing": {Name: "billing", Partitions: []topology.GroupPartition{{Topic: "orders", Partition: 2, Committed: new(topology.Offset(77))}, {Topic: "orders"}}},
	}}
}

// Sums of parts that follow each other add up to that of the whole, whatever the parts; damage is told apart.
func TestSumsAddUp(t *testing.T) {
	r := upkeepWorld().router(t)
	sum := func(query string) (sum uint64, to int, v map[string]any) {
		t.Helper()
		w, v := call(t, r, fmt.Sprintf("GET /v1/brokers/0/logs/%s/1/sum?%s", topicA.ID, query), "")
		if w.Code != http.StatusOK {
			t.Fatalf("%s: %d %s", query, w.Code, w.Body)
		}
		if _, err := fmt.Sscan(v["sum"].(string), &sum); err != nil {
			t.Fatal(err)
		}
		return sum, int(v["to"].(float64)), v
	}
	whole, end, v := sum("")
	if end != 10 || v["from"] != 2.0 || v["records"] != 6.0 || fmt.Sprint(v["lacks"]) != "[map[from:3 to:5]]" {
		t.Errorf("the whole log: %v", v)
	}
	for _, maxBytes := range []int{1, 25, 1000} {
		total, parts := uint64(0), 0
		for at := 0; at < end; parts++ {
			part, to, _ := sum(fmt.Sprintf("from=%d&to=10&maxBytes=%d", at, maxBytes))
			total, at = total+part, to
		}
		if total != whole || (parts == 1) != (maxBytes == 1000) {
			t.Errorf("%d bytes at a time: %d parts add up to %d, want %d", maxBytes, parts, total, whole)
		}
	}
}

func TestHoldingsComeInPages(t *testing.T) {
	r := upkeepWorld().router(t)
	_, v := call(t, r, "GET /v1/brokers/0/logs?limit=2", "")
	if logs := v["logs"].([]any); v["more"] != true || len(logs) != 2 || logs[1].(map[string]any)["lacks"] != 2.0 {
		t.Errorf("first page: %v", v)
	}
	_, v = call(t, r, fmt.Sprintf("GET /v1/brokers/0/logs?limit=2&after=%s/1", topicA.ID), "")
	if logs := v["logs"].([]any); v["more"] != false || len(logs) != 1 || logs[0].(map[string]any)["positions"] != true {
		t.Errorf("second page: %v", v)
	}
}

// A request about another broker is answered by that one.
func TestOtherBrokersAreAsked(t *testing.T) {
	w := upkeepWorld()
	other := w.router(t, two(t, 1))
	var refused error
	r := w.router(t, two(t, 0), func(cfg *config) {
		cfg.Forward = func(_ context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
			if to != 1 || refused != nil {
				return nil, refused
			}
			rec := httptest.NewRecorder()
			other.ServeHTTP(rec, r)
			return rec.Result(), nil
		}
	})
	if _, v := call(t, r, "GET /v1/brokers/1", ""); v["ordinal"] != 1.0 || v["size"] != 2.0 || v["host"] != "b" {
		t.Errorf("the other broker: %v", v)
	}
	if rec, v := call(t, r, "GET /v1/brokers/1/logs?limit=0", ""); rec.Code != 400 || !strings.Contains(v["detail"].(string), "must be from 1 to 10000") {
		t.Errorf("a refusal of the other broker: %d %v", rec.Code, v)
	}
	refused = errors.New("no connection")
	if rec, v := call(t, r, "GET /v1/brokers/1", ""); rec.Code != 503 || !strings.Contains(v["detail"].(string), "broker 1 is not responding") {
		t.Errorf("one that is away: %d %v", rec.Code, v)
	}
}

func two(t *testing.T, self topology.Ordinal) func(*config) {
	members, err := discovery.NewStatic(self, []string{"a", "b"})
	if err != nil {
		t.Fatal(err)
	}
	return func(cfg *config) { cfg.Members = members }
}

// O17: what any broker has heard of a log counts, committed positions too; who is neither there nor lost must come first.
func TestRecoverTellsWhatWasHeard(t *testing.T) {
	w := upkeepWorld()
	var got topology.Recover
	r := w.router(t, two(t, 0), func(cfg *config) {
		cfg.Recover = func(_ context.Context, r topology.Recover) (topology.Recovered, error) {
			got = r
			return topology.Recovered{Ranges: []topology.GenerationID{{Version: 7}}}, nil
		}
	})
	disk := uuid.MustParse("55555555-5555-4555-8555-555555555555")
	if rec, _ := call(t, r, "POST /v1/cluster/recover", `{"lost":[{"ordinal":0,"disk":"`+disk.String()+`"}]}`); rec.Code != 503 || !strings.Contains(rec.Body.String(), "start it, or name its disk as lost") {
		t.Errorf("without a broker that is not lost: %d %s", rec.Code, rec.Body)
	}
	rec, _ := call(t, r, "POST /v1/cluster/recover", `{"lost":[{"ordinal":1,"disk":"`+disk.String()+`"}],"margin":5}`)
	if rec.Code != 200 || strings.TrimSpace(rec.Body.String()) != `{"gone":[],"ranges":[{"start":"0","version":7}]}` {
		t.Errorf("%d %s", rec.Code, rec.Body)
	}
	ends := map[topology.LogID]topology.Offset{}
	for _, e := range got.Heard {
		ends[e.Log] = e.End
	}
	if rec, _ := call(t, w.router(t), "POST /v1/cluster/recover", `{"lost":[{"ordinal":1,"disk":"`+disk.String()+`"}]}`); rec.Code != 409 {
		t.Errorf("a broker alone: %d %s", rec.Code, rec.Body)
	}
	if got.Margin != 5 || len(got.Lost) != 1 || got.Lost[0].Disk != disk || ends[topicA.Log(1)] != 10 || ends[topicA.Log(2)] != 77 {
		t.Errorf("%+v", got)
	}
}
