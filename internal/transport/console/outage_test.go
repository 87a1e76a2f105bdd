//go:build integration

package console_test

import (
	"bytes"
	"cmp"
	"fmt"
	"html"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/console"
)

var (
	tags       = regexp.MustCompile(`(?s)<small.*?</small>|<[^>]*>`)
	statistic  = regexp.MustCompile(`(?s)<dt>([^<]*)</dt>(.*?)</dd>`)
	table      = regexp.MustCompile(`(?s)<table.*?</table>`)
	columnHead = regexp.MustCompile(`<th[ >]`)
	exact      = regexp.MustCompile(`^(\d|Broker \d)`)
)

func visibleText(markup string) string {
	return strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(markup, " "))), " ")
}

// exactFigures returns a page's statistics and table cells that state a number or name a broker, by heading.
func exactFigures(page string) map[string][]string {
	found := map[string][]string{}
	add := func(heading, markup string) {
		if text := visibleText(markup); exact.MatchString(text) {
			found[heading] = append(found[heading], text)
		}
	}
	for _, m := range statistic.FindAllStringSubmatch(page, -1) {
		add(m[1], m[2])
	}
	for _, markup := range table.FindAllString(page, -1) {
		rows := strings.Split(markup, "<tr>")[1:]
		headings := columnHead.Split(strings.ReplaceAll(rows[0], "<th>", "<th >"), -1)[1:]
		for _, row := range rows[1:] {
			cells := strings.Split(row, "<td")[1:]
			for i := range min(len(cells), len(headings)) {
				add(visibleText("<"+headings[i]), "<"+cells[i])
			}
		}
	}
	return found
}

// knownLocally lists the figures that describe only the responding broker, or what it has been configured with.
var knownLocally = map[string][]string{
	"/ui/":                 {"Brokers"},
	"/ui/cluster":          {"Broker", "Host", "Records/s", "Stored", "Disk", "Ring position", "Generation", "Since (UTC)"},
	"/ui/topics":           {"Partitions", "Retention"},
	"/ui/topic/partitions": {"Partitions"},
	"/ui/clients":          {"Address", "Brokers", "Connections", "Since (UTC)"},
}

func TestStaleBrokerClaimsNothingThatItCannotKnow(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		api := c.API(t).At(c.URL(1))
		api.Want(201, "POST /v1/topics", `{"name":"t","partitions":3}`)
		api.Want(201, "PUT /v1/queues/q", `{"topics":["t"]}`)
		api.Want(201, "PUT /v1/schedules/s", `{"topic":"t","value":1,"every":"24h"}`)
		api.Want(200, "POST /registry/subjects/t-value/versions", `{"schema":"\"int\""}`)
		addNumbers(visitAt(t, c, 1), 0, 10)
		api.Want(200, "POST /v1/groups/g/seek", `{"topic":"t","to":"latest"}`)
		time.Sleep(25 * time.Second)
		visitAt(t, c, 0).want("GET /ui/groups", 200, "Healthy")

		c.Stop(0)
		addNumbers(visitAt(t, c, 1), 10, 510)
		c.Stop(1)
		c.Kill(2)
		c.Start(0)
		time.Sleep(time.Minute)

		v := visitAt(t, c, 0)
		for _, path := range console.PagePaths() {
			if path == "/ui/topic/value" { // a download, which a local copy may serve
				continue
			}
			url := cmp.Or(objectPage(path, ""), path)
			_, page := v.get(url)
			if !strings.Contains(page, "This broker cannot reach a quorum") || strings.Contains(page, "Healthy") {
				t.Errorf("%s does not admit the outage, or says Healthy", url)
			}
			for heading, figures := range exactFigures(page) {
				if !slices.Contains(knownLocally[path], heading) {
					t.Errorf("%s states %s: %q", url, heading, figures)
				}
			}
		}
		if stored := exactFigures(v.want("GET /ui/cluster", 200, ""))["Stored"]; len(stored) != 1 {
			t.Errorf("the stored bytes are %q, want only those of this broker", stored)
		}
		v.want("POST /ui/topic/delete?topic=t", 200, "10 or more records")
		_, page := v.get("/ui/cluster/plan?change=restart&broker=0")
		if !strings.Contains(page, "Writes stop") || len(exactFigures(page)) > 0 {
			t.Errorf("the plan promises a quorum, or has figures: %s", visibleText(page))
		}
		for _, l := range nodetest.Decode[core.TopicInfo](t, api.At(c.URL(0)).Want(200, "GET /v1/topics/t", "")).Logs {
			if l.Leader != nil || !l.EndUnknown || !l.SizeUnknown {
				t.Errorf("the API describes a partition as %+v", l)
			}
		}

		began := time.Now()
		overview := v.want("GET /ui/", 200, "too few brokers can reach each other")
		if took := time.Since(began); took > 2*time.Second || strings.Contains(overview, "unavailable:") {
			t.Errorf("the overview took %s, or has a raw error:\n%s", took, visibleText(overview))
		}
	})
}

func TestTailThatOpensDuringAnOutageShowsOnlyNewRecords(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3, "--failure-timeout=20s")
		api := c.API(t).At(c.URL(0))
		api.Want(201, "POST /v1/topics", `{"name":"t","partitions":3}`)
		logs := nodetest.Decode[core.TopicInfo](t, api.Want(200, "GET /v1/topics/t", "")).Logs
		remote := logs[slices.IndexFunc(logs, func(l core.PartitionInfo) bool { return *l.Leader != 0 })]
		produce := fmt.Sprint("POST /v1/topic/t/messages?partition=", remote.Partition)
		api.Want(200, produce, strings.Repeat("\"n-0\"\n", 1500), "Content-Type", "application/x-ndjson")
		time.Sleep(time.Second)

		c.Isolate(int(*remote.Leader))
		tail := &liveTail{visitor: visitAt(t, c, 0), next: "/ui/topic?topic=t&from=live"}
		tail.catchUp()
		if !strings.Contains(tail.page, "unavailable because") {
			t.Fatalf("the tail has read every partition:\n%s", visibleText(tail.page))
		}
		c.Network.Heal()
		c.AwaitSettled()
		api.Want(200, produce, `"n-1"`, "Content-Type", "application/json")
		if got := tail.catchUp(); !slices.Equal(got, []string{"1"}) || strings.Contains(tail.page, "skipped up to") {
			t.Errorf("the tail shows %d records, want only the new one and no skip", len(got))
		}
	})
}

func TestSearchOfDamagedRecordsIsIncomplete(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		api := c.API(t)
		api.Want(201, "POST /v1/topics", `{"name":"t","partitions":1}`)
		for _, value := range []string{`"first"`, `"needle"`, `"last"`} {
			api.Want(200, "POST /v1/topic/t/messages", value, "Content-Type", "application/json")
		}
		c.Stop(0)
		err := filepath.WalkDir(c.DataDir(0), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			stored, err := os.ReadFile(path)
			if err != nil || !bytes.Contains(stored, []byte("needle")) {
				return err
			}
			return os.WriteFile(path, bytes.ReplaceAll(stored, []byte("needle"), []byte("noodle")), 0o600)
		})
		if err != nil {
			t.Fatal(err)
		}
		c.Start(0)
		c.AwaitReady()
		for _, from := range []string{"newest", "oldest"} {
			page := visitAt(t, c, 0).want("GET /ui/topic?topic=t&q=needle&from="+from, 200, "Search incomplete")
			if !strings.Contains(page, "Damaged records were skipped") || !strings.Contains(page, "Found 0 in 2 records") {
				t.Errorf("from %s: %s", from, visibleText(page))
			}
		}
	})
}
