//go:build integration

package restore_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// addRecord adds a topic with one record.
func (s *source) addRecord(name string, r recordbatch.Record) {
	l := cut.Log{LogID: topology.LogID{Topic: uuid.New()}, End: 1}
	s.doc.Topics = append(s.doc.Topics, manifest.Topic{Name: name, ID: l.Topic.String(), Partitions: 1})
	var b recordbatch.Builder
	b.Reset(s.now.UnixMilli())
	r.Timestamp = s.now.UnixMilli()
	b.Append(&r)
	batch := b.Seal(nil)
	recordbatch.SetPosition(batch, 0, 99)
	h, err := recordbatch.Check(batch)
	must(s.t, err)
	packer := cut.NewPacker(s.store, s.cluster, s.now, topology.Ordinal(len(s.doc.Topics)))
	packer.Add(h, batch)
	l.Extents = packer.EndExtent(nil, l.LogID, l.End)
	s.logs = append(s.logs, l)
	cut.Sort(s.logs)
	must(s.t, packer.Flush(s.t.Context()))
}

func framed(id uint32) []byte { return append(binary.BigEndian.AppendUint32([]byte{0}, id), 0) }

// version returns a version whose schema is determined by content, and which refers to version 1 of
// each subject in references.
func version(subject string, number, id int32, content string, references ...string) core.SchemaVersion {
	v := core.SchemaVersion{Subject: subject, Version: number, ID: id, Identity: fmt.Sprintf("%032x", content)}
	v.Type, v.Text = "AVRO", fmt.Sprintf(`{"type":"fixed","name":%q,"size":1}`, content)
	for _, name := range references {
		v.References = append(v.References, core.SchemaReference{Name: name, Subject: name, Version: 1})
	}
	return v
}

func summary(versions []core.SchemaVersion) string {
	var list []string
	for _, v := range versions {
		list = append(list, fmt.Sprintf("%s/%d=%d%s", v.Subject, v.Version, v.ID, map[bool]string{true: "(deleted)"}[v.Deleted]))
	}
	return strings.Join(list, " ")
}

func TestPlanSelectsSchemas(t *testing.T) {
	t.Parallel()
	type versions = []core.SchemaVersion
	s := newSource(t)
	all := versions{
		version("base", 1, 1, "base"), version("com.Order", 1, 2, "order", "base"),
		version("named-value", 1, 3, "n1"), version("named-value", 2, 4, "n2"),
		version("other", 1, 5, "o1"), version("other", 2, 6, "o2"),
		version(":.a:scoped-value", 1, 20, "a"), version(":.b:com.B", 1, 20, "b"),
	}
	s.doc.Schemas = core.SchemaSet{Versions: all, Settings: map[string]core.SubjectSettings{"named-value": {Mode: "READONLY"}}}
	s.doc.Schemas.Settings["plain-value"] = core.SubjectSettings{SubjectOptions: core.SubjectOptions{Alias: ":.b:com.B"}}
	guid := uuid.MustParse(all[5].EffectiveGUID())
	s.addRecord("plain", recordbatch.Record{Value: []byte("text")})
	s.addRecord("named", recordbatch.Record{Value: framed(4)})
	s.addRecord("scoped", recordbatch.Record{Value: framed(20)})
	s.addRecord("by-record", recordbatch.Record{Key: framed(2)})
	s.addRecord("by-header", recordbatch.Record{Value: []byte{0}, Headers: []recordbatch.RecordHeader{{Key: "__value_schema_id", Value: append([]byte{1}, guid[:]...)}}})
	s.cut()
	for _, c := range []struct {
		topic, as     string
		live          versions
		want, wantErr string
		note          string
	}{
		{topic: "plain", live: all[:5], note: `"plain-value" was an alias of ":.b:com.B"`},
		{topic: "plain", live: versions{version("x", 1, 5, "x")}},
		{topic: "named", live: all},
		{topic: "named", want: "named-value/1=3 named-value/2=4"},
		{topic: "named", live: all[:3], want: "named-value/2=4(deleted)"},
		{topic: "named", as: "old", live: all[:3], want: "old-value/1=3 old-value/2=4"},
		{topic: "named", live: versions{all[2], version("named-value", 2, 9, "x")}, want: "named-value/3=4(deleted)"},
		{topic: "named", live: versions{version("x", 1, 3, "x")}, want: "named-value/2=4", note: "does not get version 1"},
		{topic: "named", live: versions{version("x", 1, 4, "x")}, wantErr: "the records use schema id 4"},
		{topic: "by-record", want: "base/1=1 com.Order/1=2"},
		{topic: "by-record", live: versions{version("base", 2, 9, "x")}, want: "base/1=1(deleted) com.Order/1=2"},
		{topic: "by-record", live: versions{version("base", 1, 9, "base")}, want: "com.Order/1=2"},
		{topic: "by-record", live: versions{version("base", 1, 9, "x"), all[1]}, wantErr: `reference "base"`},
		{topic: "by-header", live: all[:5], want: "other/2=6(deleted)"},
		{topic: "scoped", as: "old", want: ":.a:old-value/1=20 :.b:com.B/1=20"},
		{topic: "scoped", live: all[7:], want: ":.a:scoped-value/1=20"},
		{topic: "scoped", live: versions{version("scoped-value", 1, 20, "x")}, wantErr: "the records use schema id 20"},
		{live: versions{version(":.c:x", 1, 5, "x")}, wantErr: "schema id 5"},
		{live: all[:5], want: summary(all), note: `"other") get versions`},
		{live: versions{version("x", 1, 5, "x")}, wantErr: "schema id 5"},
		{live: versions{version("other", 1, 9, "x")}, wantErr: `version 1 of subject "other"`},
	} {
		req := restore.Request{Topics: strings.Fields(c.topic), As: c.as}
		if c.topic == "" {
			req.Topics = nil
		}
		p, err := restore.NewPlan(t.Context(), s.store, req, restore.Target{Schemas: c.live})
		if text := fmt.Sprint(err); c.wantErr != "" || err != nil {
			if c.wantErr == "" || !strings.Contains(text, c.wantErr) || !strings.Contains(text, "wrong schema") {
				t.Errorf("%q into %s: error %v, want %q", c.topic, summary(c.live), err, c.wantErr)
			}
		} else if got := p.Shared.Schemas; summary(got.Versions) != c.want || p.Partial && got.Settings != nil {
			t.Errorf("%q into %s: %s with %v, want %s", c.topic, summary(c.live), summary(got.Versions), got.Settings, c.want)
		} else if notes := strings.Join(p.Notes, " "); !strings.Contains(notes, c.note) {
			t.Errorf("%q into %s: notes %q, want %q", c.topic, summary(c.live), notes, c.note)
		}
	}
}

func TestRestoreLeavesLiveSubjectsAlone(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	register := func(subject, schema string) {
		b.Do("POST /registry/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema":%q}`, schema), nil)
	}
	register("live", `"int"`)
	s.doc.Schemas.Versions = []core.SchemaVersion{
		version("a-key", 5, 10, "key"), version("a-value", 1, 11, "value"), version("b-value", 1, 1, "b"),
		version("live", 2, 12, "used"), version("live", 3, 13, "unused"),
	}
	s.addRecord("a", recordbatch.Record{Value: framed(12)})
	s.addRecord("b", recordbatch.Record{Value: framed(1)})
	s.cut()

	var warnings string
	run := plan(t, s.store, client, restore.Request{Topics: []string{"a"}, As: "old"})
	run.Warn = func(text string) { warnings += text }
	register("old-key", `"long"`) // after the plan
	must(t, run.Do(t.Context()))
	target, err := restore.Inspect(t.Context(), client)
	must(t, err)
	const want = "live/1=1 live/2=12(deleted) old-key/1=2 old-key/5=10(deleted) old-value/1=11"
	if got := summary(target.Schemas); got != want || !strings.Contains(warnings, "old-key") {
		t.Errorf("restored %s with warnings %q, want %s", got, warnings, want)
	}

	req := restore.Request{Topics: []string{"b"}}
	if _, err := restore.NewPlan(t.Context(), s.store, req, target); !strings.Contains(fmt.Sprint(err), "use --skip schemas") {
		t.Errorf("a plan with a taken id: %v", err)
	}
	req.SkipSchemas = true
	run = plan(t, s.store, client, req)
	if must(t, run.Do(t.Context())); !strings.Contains(fmt.Sprint(run.Plan.Notes), "wrong schema") {
		t.Errorf("notes %q", run.Plan.Notes)
	}

	// The broker rejects a conflict that the plan did not see.
	run.Plan, err = restore.NewPlan(t.Context(), s.store, restore.Request{Topics: []string{"b"}, As: "late"}, restore.Target{})
	must(t, err)
	err = run.Do(t.Context())
	if topics, _, _ := client.Topics(t.Context()); !strings.Contains(fmt.Sprint(err), "wrong schema") || len(topics) != len(target.Topics)+1 {
		t.Errorf("error %v with %d topics", err, len(topics))
	}
}
