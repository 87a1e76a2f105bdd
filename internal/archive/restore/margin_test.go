//go:build integration

package restore_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/producing/importing"
)

func TestA18MarginIsNeitherLagNorRecords(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	l, records := &s.logs[0], int64(len(s.records["a/0"]))
	last := l.Start + topology.Offset(records)
	// The source was itself restored, and has only a transaction marker since.
	s.doc.Topics[0].Margins, l.End = &[]topology.Margins{{{last, last + 5000}}}, last+5001
	behind := map[string]int64{"native": 0, "native-behind": 1, "kafka": 0, "kafka-behind": 1}
	for name, n := range behind {
		s.doc.Groups = append(s.doc.Groups, manifest.Group{Name: name, Kafka: name[0] == 'k', Offsets: []manifest.Offset{{Topic: "a", Offset: last - topology.Offset(n)}}})
	}
	s.cut()
	api := connect(t, b.URL, apiclient.Credentials{})
	run := plan(t, s.store, api, restore.Request{})
	must(t, run.Do(t.Context()))
	progress := run.Progress()
	counts := [3]int64{run.Plan.Topics[0].Offsets(), progress.Offsets, progress.TotalOffsets}
	if want := records + 1; counts != [3]int64{want, want, want} {
		t.Errorf("planned, copied and total offsets are %v, want %d: the records and the marker", counts, want)
	}
	if at := b.Committed("kafka", "a", 0); at != int(l.End+importing.Margin) {
		t.Errorf("Kafka's tools show a lag of %d", int(l.End+importing.Margin)-at)
	}
	for added := range int64(2) {
		var topic core.TopicInfo
		if b.Do("GET /v1/topics/a", "", &topic); topic.RecordsIn(topic.Logs[0]) != records+added {
			t.Errorf("%d records, want %d", topic.RecordsIn(topic.Logs[0]), records+added)
		}
		var list struct{ Groups []topology.GroupSummary }
		if b.Do("GET /v1/groups", "", &list); len(list.Groups) != len(behind) {
			t.Fatalf("groups %+v", list.Groups)
		}
		for _, g := range list.Groups {
			var monitored struct {
				Status string
				Lag    int64
			}
			b.Do("GET /v1/groups/"+g.Name+"/lag", "", &monitored)
			want := behind[g.Name] + added
			if got := [3]int64{g.Lag, b.Group(g.Name).Partitions[0].Lag, monitored.Lag}; got != [3]int64{want, want, want} || want == 0 && monitored.Status != lag.OK.String() {
				t.Errorf("group %s: listed, described and monitored lag %v, status %s; want %d", g.Name, got, monitored.Status, want)
			}
		}
		b.Add("a", 0, client.Record{Value: fmt.Append(nil, added)})
	}
	b.Do("POST /v1/groups/native/seek", fmt.Sprintf(`{"topic":"a","to":"offset","offset":%d}`, l.End+importing.Margin+1), nil)
	var page struct {
		Records []struct{ Offset topology.Offset }
	}
	if b.Do("GET /v1/topic/a/partitions/0/records?last=3", "", &page); len(page.Records) != 3 || page.Records[0].Offset != last-1 {
		t.Errorf("last=3 read %+v, want the record at %d and two new records", page.Records, last-1)
	}
	var seek struct{ Positions []topology.PositionChange }
	if b.Do("POST /v1/groups/native/seek", `{"topic":"a","to":"shift","shift":-2,"dryRun":true}`, &seek); len(seek.Positions) != 1 || seek.Positions[0].To != last-1 {
		t.Errorf("a seek back over the margin: %+v, want offset %d", seek.Positions, last-1)
	}
	var list struct{ Groups []topology.GroupSummary }
	if b.Do("GET /v1/groups", "", &list); list.Groups[2].Name != "native" || list.Groups[2].Lag != 1 {
		t.Errorf("past the margin: %+v", list.Groups)
	}
	nodetest.Await(t, "retention to cover the records, but not the margin", func() bool {
		info, err := api.ValidateTopicUpdate(t.Context(), "a", 0, map[string]any{"retentionMs": time.Millisecond.Milliseconds()})
		must(t, err)
		return info.RecordsToDelete != nil && *info.RecordsToDelete == records+2
	})
}
