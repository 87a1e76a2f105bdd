//go:build integration

package restore_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestA22TopicsKeepTheLongerRetention(t *testing.T) {
	t.Parallel()
	const day, gib = 24 * 3600 * 1000, 1 << 30
	b := nodetest.Start(t, "--retention-bytes=2GiB")
	client := connect(t, b.URL, apiclient.Credentials{})
	limits := func(ms, bytes int64) topology.TopicConfig {
		return topology.TopicConfig{RetentionMS: &ms, RetentionBytes: &bytes}
	}
	for name, tc := range map[string]struct {
		source      *cut.Retention
		own, want   topology.TopicConfig
		keepRecords bool
		note        string
	}{
		"longer":     {source: &cut.Retention{MS: 365 * day, Bytes: 3 * gib}, want: limits(365*day, 3*gib), note: "365d, as in the source"},
		"same":       {source: &cut.Retention{MS: 7 * day, Bytes: 2 * gib}},
		"shorter":    {source: &cut.Retention{MS: day, Bytes: gib}},
		"unrecorded": {want: limits(-1, -1), note: "unlimited, because the cut does not record"},
		"own":        {own: limits(day, gib), want: limits(day, gib)},
		"flag":       {own: limits(day, gib), keepRecords: true, want: limits(-1, -1)},
	} {
		s := newSource(t)
		s.retention = tc.source
		s.addTopic(rand.New(rand.NewPCG(1, 1)), name, 1, 1)
		s.doc.Topics[0].Config = tc.own
		s.cut()
		run := plan(t, s.store, client, restore.Request{KeepRecords: tc.keepRecords})
		must(t, run.Do(t.Context()))

		info, _, err := client.Topic(t.Context(), name)
		must(t, err)
		if !info.Config.Equal(tc.want) {
			t.Errorf("%s: restored with %+v", name, info.Config)
		}
		notes := strings.Join(run.Plan.Notes, "\n")
		if !strings.Contains(notes, tc.note) || (notes == "") != (tc.note == "") {
			t.Errorf("%s: the notes are %q, want %q", name, notes, tc.note)
		}
	}
}

func TestA22ExceededLimitsAreRaised(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 2, 8)
	// Every restore takes longer than this age limit.
	s.doc.Topics[0].Config = topology.TopicConfig{RetentionMS: new(int64(1)), RetentionBytes: new(int64(1))}
	s.cut()
	var warnings []string
	run := plan(t, s.store, client, restore.Request{})
	run.Warn = func(text string) { warnings = append(warnings, text) }
	must(t, run.Do(t.Context()))

	info, _, err := client.Topic(t.Context(), "a")
	must(t, err)
	largest := max(info.Logs[0].Bytes, info.Logs[1].Bytes)
	const marginBytes = 100 // the empty batch that ends a restored log
	if limit := *info.Config.RetentionBytes; limit < max(2, largest-marginBytes) {
		t.Errorf("the size limit is %d, with a partition of %d bytes", limit, largest)
	}
	if limit := time.Duration(*info.Config.RetentionMS) * time.Millisecond; limit <= time.Millisecond {
		t.Errorf("the age limit is %s", limit)
	}
	if text := fmt.Sprint(warnings); !strings.Contains(text, "retentionMs") || !strings.Contains(text, "retentionBytes") {
		t.Errorf("the warnings are %q", warnings)
	}
}
