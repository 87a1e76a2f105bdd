package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema/serde"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// erraticLogs serves partitions whose offsets have gaps, as after compaction. Its responses are cut
// short, proxied or fail at random.
type erraticLogs struct {
	core.Fetcher
	random *rand.Rand
	logs   [][]recordbatch.Record
	end    topology.Offset

	mu         sync.Mutex                  // partitions are probed concurrently
	unreadable map[topology.Partition]bool // their bounds are known, but reads of records fail
}

func (l *erraticLogs) FindTopic(context.Context, core.Caller, string) (topology.Topic, error) {
	return topology.Topic{Name: "t", Partitions: len(l.logs)}, nil
}

func (l *erraticLogs) Fetch(_ context.Context, _ core.Caller, r core.FetchRequest, respond core.Responder[core.FetchResult]) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unreadable[r.Partition] && r.Start.Kind == core.FromOffset {
		return topology.ErrUnavailable
	}
	if l.random.IntN(200) == 0 {
		return topology.ErrUnavailable
	}
	res := &core.FetchResult{Next: l.end, HighWatermark: l.end, Proxied: l.random.IntN(3) == 0}
	if res.Proxied {
		r.Encoding = codec.FetchJSON
	}
	encoder, left := r.Encoding.New(&core.Buffer{}), min(r.MaxRecords, 1+l.random.IntN(100))
	for _, rec := range l.logs[r.Partition] {
		if r.Start.Kind == core.FromOffset && rec.Offset >= r.Start.Offset && left > 0 {
			encoder.Append(&core.RecordRun{Records: []recordbatch.Record{rec}})
			if left--; left == 0 {
				res.Next = rec.Offset + 1
			}
		}
	}
	if _, res.Parts = encoder.Finish(); res.Proxied {
		res.Parts = slices.Insert(res.Parts, 0, codec.FetchHeader(&r, res))
	}
	_, err := respond(res)
	return err
}

// browsingConfig has what the page of a topic's records needs.
func browsingConfig(logs core.Fetcher) *Config {
	return &Config{
		Broker:         &core.Broker{Fetcher: logs},
		Decoder:        serde.NewDecoder(nil),
		Searches:       NewSearchPool(2, nil),
		ProduceWarning: func(uuid.UUID) *core.ProduceWarning { return nil },
	}
}

func TestScanShowsEachMatchOnceAndInOrder(t *testing.T) {
	t.Parallel()
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		logs := &erraticLogs{random: random, logs: make([][]recordbatch.Record, 1+random.IntN(5))}
		query := []string{"", "&q=yes", "&q=yes&limit=17", "&header=h"}[random.IntN(4)]
		var want []string
		for i := range random.IntN(200) {
			logs.end += topology.Offset([]int{0, 0, 0, 1, 1e9}[random.IntN(5)] * random.IntN(int(seed%2)+1))
			rec := recordbatch.Record{Offset: logs.end, Timestamp: int64(i), Key: fmt.Append(nil, "\xff", i), Value: []byte("no")}
			rec.Headers = []recordbatch.RecordHeader{{Key: recordbatch.HiddenPrefix + "h", Value: []byte("yes")}}
			if random.IntN(3) == 0 {
				rec.Value, rec.Headers = []byte(`"yes"`), append(rec.Headers, recordbatch.RecordHeader{Key: "h"})
			}
			p := random.IntN(1 + random.IntN(len(logs.logs)))
			if query == "" || !bytes.Equal(rec.Value, []byte("no")) {
				want = append(want, fmt.Sprintf("%d/%d % x %s", p, rec.Offset, rec.Key, rec.Value))
			}
			logs.logs[p] = append(logs.logs[p], rec)
			logs.end++
		}
		for _, from := range []string{"oldest", "newest"} {
			cfg := browsingConfig(logs)
			var got []string
			for next := "/ui/topic?from=" + from + query; next != ""; {
				in := httptest.NewRequest("GET", next, nil)
				page, err := showRecords(&request{Config: cfg, ctx: t.Context(), in: in, Form: in.URL.Query()})
				if err == topology.ErrUnavailable {
					continue
				} else if err != nil {
					t.Fatalf("seed %d, %s: %v", seed, next, err)
				}
				for _, row := range page.(recordsView).Rows {
					got = append(got, fmt.Sprintf("%d/%d %s %s", row.Partition, row.Offset, row.Key, row.Value))
				}
				next = page.(recordsView).Next
			}
			if from == "newest" {
				slices.Reverse(got)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, from %s%s: got %q, want %q", seed, from, query, got, want)
			}
		}
	}
}

func TestScanResumesAPartitionThatItLeftOut(t *testing.T) {
	t.Parallel()
	const records = 3 * pageSize
	for _, from := range []string{"oldest", "newest"} {
		logs := &erraticLogs{random: rand.New(rand.NewPCG(1, 0)), logs: make([][]recordbatch.Record, 2), end: records}
		for offset := range logs.end {
			logs.logs[offset%2] = append(logs.logs[offset%2], recordbatch.Record{Offset: offset, Value: []byte("1")})
		}
		logs.unreadable = map[topology.Partition]bool{1: true}
		cfg := browsingConfig(logs)
		shown := 0
		for next := "/ui/topic?from=" + from; next != ""; logs.unreadable = nil {
			in := httptest.NewRequest("GET", next, nil)
			page, err := showRecords(&request{Config: cfg, ctx: t.Context(), in: in, Form: in.URL.Query()})
			if err != nil {
				t.Fatalf("%s: %v", next, err)
			}
			v := page.(recordsView)
			if hasWarning := v.Unavailable != nil; hasWarning != logs.unreadable[1] {
				t.Fatalf("%s: %d rows, unavailable: %v", next, len(v.Rows), v.Unavailable)
			}
			shown += len(v.Rows)
			next = v.Next
		}
		if shown != records {
			t.Errorf("from %s: the pages show %d of %d records", from, shown, records)
		}
	}
}

// laggingCopy is a follower that has no records. Only the leader, if there is one, resolves the end.
type laggingCopy struct {
	core.Fetcher
	end       topology.Offset
	leaderErr error
}

func (l laggingCopy) Fetch(_ context.Context, _ core.Caller, r core.FetchRequest, respond core.Responder[core.FetchResult]) error {
	var res core.FetchResult
	if r.Start.Kind == core.FromEnd {
		if l.leaderErr != nil {
			return l.leaderErr
		}
		res.Next, res.HighWatermark = l.end, l.end
	}
	_, err := respond(&res)
	return err
}

func TestRecordIsNotFoundOnlyIfTheLeaderAgrees(t *testing.T) {
	t.Parallel()
	in := httptest.NewRequest("GET", "/?partition=0&offset=0", nil)
	for logs, want := range map[laggingCopy]error{
		{}:                                   topology.ErrNotFound,
		{end: 1}:                             topology.ErrUnavailable,
		{leaderErr: topology.ErrUnavailable}: topology.ErrUnavailable,
	} {
		rd := reader{r: &request{Config: &Config{Broker: &core.Broker{Fetcher: logs}}, ctx: t.Context(), in: in, Form: in.URL.Query()}}
		if _, _, err := rd.selected(); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", logs, err, want)
		}
	}
}
