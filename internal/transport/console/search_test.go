//go:build integration || console

package console_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// Partitions of different sizes, with records of very different sizes, against a sorted list.
func TestRecordsAreMergedByTimestamp(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 4)
	random, began := rand.New(rand.NewPCG(1, 2)), time.Now().Add(-time.Hour)
	var partitions [3][]client.Record
	var all, matches []string
	for i := range 300 {
		value := fmt.Sprintf("v%03d", i)
		r := client.Record{Timestamp: began.Add(time.Duration(i) * time.Second), Key: []byte(value), Value: []byte("plain")}
		if random.IntN(20) == 0 {
			r.Value = bytes.Repeat([]byte("x"), 300<<10)
		}
		if all = append(all, value); random.IntN(4) == 0 {
			r.Value, matches = append(r.Value, "Merino-Wool"...), append(matches, value)
		}
		p := random.IntN(3)
		if i >= 200 { // the newest records are all in one partition
			p = 1
		}
		partitions[p] = append(partitions[p], r)
	}
	for p, records := range partitions {
		b.Add("t", p, records...)
	}
	for query, want := range map[string][]string{"": all, "q=merino-wool": matches, "q=wool&limit=70": matches} {
		for _, from := range []string{"oldest", "newest"} {
			got, _ := visit(t, b).collect("/ui/topic?topic=t&from="+from+"&"+query, `<p><code>(v\d+)<`)
			if from == "newest" {
				slices.Reverse(got)
			}
			if !slices.Equal(got, want) {
				t.Errorf("from %s, %s: got %v, want %v", from, query, got, want)
			}
		}
	}
}

func TestFilters(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	for _, day := range []int{20, 21, 23, 22, 25, 24} {
		b.Add("t", 0, client.Record{
			Timestamp: time.Date(2024, 12, day, 0, 0, 0, 0, time.UTC), Key: []byte{0, byte(day)}, Value: fmt.Append(nil, "d", day),
			Headers: []client.Header{{Name: "odd", Value: fmt.Append(nil, day%2 == 1)}},
		})
	}
	for query, want := range map[string]string{
		"from=time&time=2024-12-23":                  "d23 d25 d24",
		"from=time&time=2024-12-22&until=2024-12-25": "d23 d22 d24",
		"until=2024-12-23":                           "d22 d21 d20",
		"key=00+15":                                  "d21",
		"header=odd:+true&q=D2":                      "d25 d23 d21",
		"header=even":                                "",
	} {
		if got, _ := visit(t, b).collect("/ui/topic?topic=t&"+query, shownValue); strings.Join(got, " ") != want {
			t.Errorf("%s shows %v, want %s", query, got, want)
		}
	}
	v := visit(t, b)
	if page := v.want("GET /ui/topic?topic=t&q=d25&limit=4", 200, "Found 1 in 4 records"); !strings.Contains(page, "Scan limit reached") || strings.Contains(page, "data-step") {
		t.Error("the search does not pause at its limit")
	}
	v.want("GET /ui/topic?topic=t&q=d25&limit=6", 200, "Search complete")
	v.want("GET /ui/topic?topic=t&from=time&time=2024-12-22&limit=1", 200, "time=2024-12-22T00")
}

// A search by key omits most records. Five brokers make it read both locally and through a peer.
func TestSearchByKeyFindsAndCountsAllRecords(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		const partitions, records = 6, 12_000
		c := nodetest.StartCluster(t, 5)
		b := c.Broker(0)
		b.Create("t", partitions)
		random, began := rand.New(rand.NewPCG(1, 2)), time.Now().Add(-time.Hour)
		var logs [partitions][]client.Record
		var want []string
		for i := range records {
			r := client.Record{Timestamp: began.Add(time.Duration(i) * time.Millisecond), Key: fmt.Append(nil, "user", i), Value: fmt.Append(nil, "v", i)}
			if isRare := i < records/4 || random.IntN(10) == 0; isRare && random.IntN(50) == 0 {
				r.Key = []byte([]string{"ann", `"ann"`, `"\u0061nn"`}[i%3])
				want = append(want, string(r.Value))
			}
			p := random.IntN(partitions)
			logs[p] = append(logs[p], r)
		}
		for p, log := range logs {
			for batch := range slices.Chunk(log, 200) {
				b.Add("t", p, batch...)
			}
		}
		for _, from := range []string{"newest", "oldest", "newest"} {
			got, _ := visitAt(t, c, 0).collect("/ui/topic?topic=t&key=ann&from="+from, shownValue)
			if from == "newest" {
				slices.Reverse(got)
			}
			if !slices.Equal(got, want) {
				t.Errorf("from %s: got %v, want %v", from, got, want)
			}
			visitAt(t, c, 0).want("GET /ui/topic?topic=t&key=user7777&from="+from, 200, "Found 1 in 12,000 records")
		}
		if b.Metric("skein_consume_key_filter_bytes") == 0 {
			t.Error("the searches have used no filters")
		}
	})
}

func TestSearchStepIsBounded(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	const partitions, each, size = 4, 20, 512 << 10
	b.Create("t", partitions)
	for p := range partitions {
		b.Add("t", p, slices.Repeat([]client.Record{{Value: bytes.Repeat([]byte("x"), size)}}, each)...)
	}
	for _, from := range []string{"newest", "oldest"} {
		page := visit(t, b).want("GET /ui/topic?topic=t&q=k&from="+from, 200, "Searching…")
		scanned, _ := strconv.Atoi(regexp.MustCompile(`Found 0 in (\d+)`).FindStringSubmatch(page)[1])
		if scanned == 0 || scanned*size > 32<<20 || !strings.Contains(page, "No matches so far") {
			t.Errorf("from %s: one step scanned %d records, want some and at most 32 MiB", from, scanned)
		}
	}
}

func TestSearchIsChargedToTheQuota(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"t","operation":"read"}]}`, nil)
	b.Create("t", 1)
	v.want("POST /ui/sign-in user=admin&password=secret", 200, "")
	v.want("POST /ui/topic/produce?topic=t value="+strings.Repeat("x", 200<<10), 200, "Record produced")
	v.want("POST /ui/access/quotas principal=ann&fetch=1KiB", 200, "1KiB/s")
	v.want("POST /ui/sign-in user=ann&password=pw", 200, "")
	v.want("GET /ui/topic?topic=t&q=y", 200, "Found 0 in 1 record.")
	v.want("GET /ui/topic?topic=t&q=y", 429, "quota exceeded")
}
