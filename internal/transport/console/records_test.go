//go:build integration || console

package console_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestSearchBehindAnOpenTransactionIsIncomplete(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	kafka := leaveOpen(t, b, "pending")
	b.Add("t", 0, client.Record{Value: []byte("needle")})
	v := visit(t, b)
	const search = "/ui/topic?topic=t&q=needle"
	v.want("GET "+search, 200, "Search incomplete")
	v.want("GET /ui/topic?topic=t&from=live", 200, "holds back up to 2 records")
	v.want("GET /v1/topic/t/partitions/0/records", 200, `"withheld":2`)
	if err := kafka.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	v.await(search, "Search complete")
	v.want("GET "+search, 200, "Found 1 in")
}

func TestLinkToARecord(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Do("POST /v1/topics", `{"name":"t","partitions":2}`, nil)
	b.Add("t", 1, client.Record{Key: []byte("k"), Value: []byte("1")}, client.Record{Key: []byte("k "), Value: []byte("2")})
	v := visit(t, b)
	const link = "GET /ui/topic?topic=t&partition=1&from=offset&offset=0"
	page := v.want(link, 200, "Live tail")
	if strings.Contains(page, `value="1" placeholder="All"`) || strings.Contains(page, "no readable record") {
		t.Errorf("the next search covers one partition, or the record is said to be missing:\n%s", page)
	}
	v.want(link+"&q=x", 200, "Found 0 in 2 records of partition 1")
	v.want("GET /ui/topic?topic=t&key=k", 200, "Found 1 in")
	v.want("GET /ui/topic?topic=t&key=k+", 200, "Found 2 in")

	kafka, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	if _, err := kadm.NewClient(kafka).DeleteRecords(t.Context(), kadm.Offsets{"t": {1: {Topic: "t", Partition: 1, At: 1}}}); err != nil {
		t.Fatal(err)
	}
	v.want(link, 200, "no readable record at offset 0")
}

func TestTieredRecordsAreBrowsed(t *testing.T) {
	t.Parallel()
	b := nodetest.StartWithStore(t, storetest.NewMemory())
	b.Do("POST /v1/topics", `{"name":"t","partitions":1,"config":{"remoteStorage":true,"localRetentionMs":1}}`, nil)
	v := visit(t, b)
	addNumbers(v, 0, 120)
	nodetest.Await(t, "the eviction", func() bool { return b.Metric("skein_archive_evicted_offsets_total") == 120 })
	for query, want := range map[string]int{"from=newest": 120, "from=oldest": 120, "from=time&time=1h": 120, "q=n-11": 11} {
		if got, _ := v.collect("/ui/topic?topic=t&"+query, shownNumber); len(got) != want {
			t.Errorf("%s shows %d records, want %d", query, len(got), want)
		}
	}
	v.want("GET /ui/topic/value?topic=t&partition=0&offset=7", 200, "n-7")
}

func TestJSONCopiedFromAPageFindsItsJob(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	b.Add("t", 0,
		client.Record{Value: []byte(`{"user":"ann","name":"Doe, Ann","tags":[1,2]}`)},
		client.Record{Value: []byte(`{"user": "ann", "name": "Doe, Ann", "tags": [1, 2]}`)})
	for _, copied := range []string{`"user": "ann"`, `{   "user": "ann",   "name": "Doe, Ann",   "tags": [     1,     2   ] }`} {
		if got, _ := v.collect("/ui/queue/jobs?queue=q&q="+url.QueryEscape(copied), `class="payload">(.)`); len(got) != 2 {
			t.Errorf("%s finds %d jobs, want 2", copied, len(got))
		}
	}
}
