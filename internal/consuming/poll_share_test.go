package consuming

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// backlog stores batches of records in each partition.
func (w *testBroker) backlog(t topology.Topic, batches, records int) {
	values := slices.Repeat([]string{`"0123456789"`}, records)
	for p := range topology.Partition(t.Partitions) {
		for range batches {
			w.produce(t, p, values...)
		}
	}
}

// shares polls as the consumer "c", and returns the poll id and the number of records by partition.
func (w *testBroker) shares(query string, header ...string) (string, map[string]int) {
	w.t.Helper()
	req := httptest.NewRequest(http.MethodPost, "/v1/consumer/poll?consumerId=c&"+query, nil)
	req.Header.Set("Accept", codec.RecordsType)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	r := w.send(req)
	var batches []struct {
		Topic     string
		Partition int
		Records   []struct{}
	}
	if err := json.Unmarshal(r.body, &batches); err != nil && r.status != http.StatusNoContent {
		w.t.Fatalf("poll: %d %s", r.status, r.body)
	}
	counts := map[string]int{}
	for _, b := range batches {
		counts[fmt.Sprintf("%s/%d", b.Topic, b.Partition)] += len(b.Records)
	}
	return r.id(), counts
}

func total(counts map[string]int) (sum int) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

func TestPartitionsShareAResponse(t *testing.T) {
	for _, partitions := range []int{2, 12, 200} {
		for _, limit := range []string{"maxRecords=%d", "maxBytes=%d00"} {
			w := newTestBroker(t)
			w.backlog(w.topics.Create("a", partitions/2), 1, 300)
			w.backlog(w.topics.Create("b", partitions/2), 10, 30)
			w.register("c", "g", earliest, "a", "b")
			ack := "none"
			for poll := range 3 {
				var counts map[string]int
				ack, counts = w.shares("ack=" + ack + "&" + fmt.Sprintf(limit, 10*partitions))
				for name, n := range counts {
					if n < 8 || n > 16 {
						t.Errorf("%d partitions, %s, poll %d: %s has %d records, want about 10", partitions, limit, poll, name, n)
					}
				}
				if len(counts) != partitions {
					t.Errorf("%s, poll %d: %d of %d partitions have records", limit, poll, len(counts), partitions)
				}
			}
		}
	}
}

func TestPartitionsThatDoNotFitComeNext(t *testing.T) {
	w := newTestBroker(t)
	w.backlog(w.topics.Create("t", 20), 1, 50)
	w.register("c", "g", earliest, "t")
	seen := map[string]int{}
	ack := "none"
	for range 4 {
		var counts map[string]int
		ack, counts = w.shares("maxRecords=5&ack=" + ack)
		for name, n := range counts {
			seen[name] += n
		}
	}
	if len(seen) != 20 || total(seen) != 20 {
		t.Errorf("got %v, want one record of each partition", seen)
	}
}

func TestABacklogGetsTheSpaceThatOthersDoNotNeed(t *testing.T) {
	w := newTestBroker(t)
	w.backlog(w.topics.Create("large", 1), 10, 500)
	w.backlog(w.topics.Create("paused", 1), 10, 500)
	w.backlog(w.topics.Create("small", 50), 1, 1)
	w.register("c", "g", earliest, "large", "paused", "small")
	ack, first := w.shares("maxRecords=1000&pause=paused/0&ack=none")
	_, second := w.shares("maxRecords=1000&pause=paused/0&ack=" + ack)
	if total(first) != 1000 || total(second) != 1000 || len(second) != 51 {
		t.Errorf("got %d and %d records, the latter of %d partitions; want full responses, and all 51", total(first), total(second), len(second))
	}
}

// Released libraries pass a partition's part of one response to a batch handler.
func TestPrefetchingPollsKeepTheirBatchSize(t *testing.T) {
	for _, tc := range []struct {
		query, minTurn string
		want           int
	}{
		{"maxRecords=1000", "", 1000},
		{"maxBytes=200000", "", leader.LibraryBatchRecords},
		{"maxRecords=1200", "1", 100},
		{"maxRecords=1200", "300", 300},
	} {
		w := newTestBroker(t)
		w.backlog(w.topics.Create("t", 12), 4, 300)
		w.register("c", "g", earliest, "t")
		id, _ := w.shares("ack=none&maxRecords=12")
		_, counts := w.shares("ack=none&ahead="+id+"&"+tc.query, "Poll-Min-Turn", tc.minTurn)
		if counts["t/0"] != tc.want {
			t.Errorf("%+v: got %v", tc, counts)
		}
	}
}

func TestProxiedPollsAreSharedAndNameLosses(t *testing.T) {
	r := newTestCluster(t)
	w := r.brokers[0]
	topic := r.topics.Create("t", 24)
	w.register("c", "g", earliest, "t")
	w.backlog(topic, 2, 100)
	seen := map[string]int{}
	query := "maxRecords=80&ack=none"
	var ids []string
	for range 3 { // one for each leader
		id, counts := w.shares(query, "Poll-Min-Turn", "1")
		maps.Copy(seen, counts)
		ids = append(ids, id)
		query = "maxRecords=80&ack=none&ahead=" + strings.Join(ids, ",")
	}
	if len(seen) != 24 {
		t.Errorf("got %v, want all 24 partitions", seen)
	}

	for _, id := range ids {
		w.do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", "")
	}
	for p := range topology.Partition(24) {
		if err := r.logs.SetStart(topic.Log(p), 200); err != nil {
			t.Fatal(err)
		}
	}
	lost := ""
	for range 3 {
		lost += w.poll("c", "ack=none").header.Get("Skein-Skipped")
	}
	if strings.Count(lost, "-200") != 24 {
		t.Errorf("got %q, want all 24 partitions", lost)
	}
}

func TestAFastConsumerGetsLongerTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		w.fill(w.topics.Create("t", 4), 40, 10, 10<<10)
		w.register("c", "g", earliest, "t")
		ack, counts := w.shares("ack=none&maxBytes=1000000")
		if len(counts) != 4 {
			t.Errorf("the first response has %v, want all partitions", counts)
		}
		for range 9 {
			ack, counts = w.shares("maxBytes=1000000&ack=" + ack)
		}
		if len(counts) != 1 {
			t.Errorf("after 9 MB at once, got %v, want one partition", counts)
		}
		time.Sleep(3 * time.Second)
		if _, counts = w.shares("maxBytes=200000&ack=" + ack); len(counts) != 4 {
			t.Errorf("after a pause, got %v, want all partitions", counts)
		}
	})
}

func TestAFastConsumerOfManyPartitionsTakesFewTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		w.fill(w.topics.Create("t", 32), 10, 10, 10<<10)
		w.register("c", "g", earliest, "t")
		ack, counts := w.shares("ack=none&maxBytes=1000000")
		for range 9 {
			ack, counts = w.shares("maxBytes=1000000&ack=" + ack)
		}
		if len(counts) > 2 {
			t.Errorf("after 9 MB at once, got %v, want at most two partitions", counts)
		}
	})
}

func TestPollsNameWhatRetentionHasDeleted(t *testing.T) {
	const partitions = 200
	w := newTestBroker(t)
	topic := w.topics.Create("t", partitions)
	w.register("c", "g", earliest, "t")
	w.backlog(topic, 1, 2)
	w.poll("c", "ack="+w.poll("c").id())
	w.backlog(topic, 1, 5)
	var want []string
	for p := range topology.Partition(partitions) {
		if err := w.logs.SetStart(topic.Log(p), 7); err != nil {
			t.Fatal(err)
		}
		want = append(want, fmt.Sprintf("t/%d:2-7", p))
	}
	var got []string
	for range 10 {
		if line := w.poll("c").header.Get("Skein-Skipped"); line != "" {
			got = append(got, strings.Split(line, ",")...)
		}
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("got %v, want each partition once", got)
	}

	w.register("d", "new", earliest, "t")
	if line := w.poll("d").header.Get("Skein-Skipped"); line != "" {
		t.Errorf("a new group has lost %s", line)
	}
}

func TestRefusedPartitionsFitIntoHeaders(t *testing.T) {
	for partitions, wantStatus := range map[int]int{160: http.StatusNoContent, 384: http.StatusConflict} {
		w := newTestBroker(t)
		topic := w.topics.Create("t", partitions)
		w.register("c", "g", earliest, "t")
		w.backlog(topic, 1, 1)
		id := w.poll("c").id()
		w.register("d", "g", earliest, "t") // takes half of the partitions
		w.outwaitHandovers("g")
		for _, body := range []string{`{"check":true}`, ""} {
			r := w.do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", body)
			var problem struct{ Refused []string }
			lines := r.header.Values("Skein-Refused")
			problem.Refused = lines
			_ = json.Unmarshal(r.body, &problem) // a 204 has no body
			if r.status != wantStatus || len(lines) == 0 || len(lines) > 80 || len(problem.Refused) != partitions/2 {
				t.Errorf("%d partitions, body %q: status %d with %d lines names %d", partitions, body, r.status, len(lines), len(problem.Refused))
			}
		}
		committed := 0
		for p := range topology.Partition(partitions) {
			committed += int(max(0, w.committed("g", topic, p)))
		}
		if committed != partitions/2 {
			t.Errorf("%d of %d partitions are committed, want half", committed, partitions)
		}
	}
}
