//go:build integration

package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
)

func TestRestore(t *testing.T) {
	t.Parallel()
	b, from := startBroker(t), "--from=file://"+storeCuts(t)
	planned := mustRun(t, b, "", "restore", from, "--dry-run")
	restored := mustRun(t, b, "", "restore", from, "--margin=0", "--keep-records")
	repeated := mustRun(t, b, "", "restore", from, "--margin=0")
	golden(t, "restore", regexp.MustCompile(`Target: .*`).ReplaceAllString(planned+"\n"+restored+"\n"+repeated, "Target:   ..."))
	if records := b.Stored("orders", 1); len(records) != 1 || b.Count("orders") != 1 {
		t.Errorf("records %v", records)
	}
	for args, want := range map[string]string{
		"--as=new":                "--as needs exactly one --topic",
		"--topic=orders --as=a/b": "--as: invalid topic",
		"--skip=records":          "must be accounts, groups, schedules, schemas, tiering or existing",
		"--margin=-1":             "invalid --margin",
		"--at=whenever":           "--at",
		"--at=1d":                 "no consistent cut is as old",
		"--at=150s":               "never overwrites a topic, and these exist: orders",
		"--topic=missing":         "has topic missing",
	} {
		if r := run(t, b, "", append([]string{"restore", from}, strings.Fields(args)...)...); r.code == 0 || !strings.Contains(r.err, want) {
			t.Errorf("%s: %+v, want %q", args, r, want)
		}
	}
}

func TestRestoreOfADamagedTopicGivesAdviceThatWorks(t *testing.T) {
	t.Parallel()
	b, dir := startBroker(t), storeCuts(t)
	addCut(t, dir, func(c *cut.Cut) {
		c.Logs[0].End, c.Logs[0].Extents = 5, append(c.Logs[0].Extents, cut.Extent{Pack: "1-0-0", Size: 100, Next: 5})
		c.Document.Topics = append(c.Document.Topics, manifest.Topic{Name: "intact", ID: uuid.NewString(), Partitions: 1})
	})
	args := []string{"restore", "--from=file://" + dir, "--at=0s", "--keep-records", "--json"}
	type report struct {
		Topics []restore.Result
		DryRun bool
		Error  string
	}
	parse := func(text string) (r report) {
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			t.Fatalf("%v in %s", err, text)
		}
		return r
	}
	if got := parse(mustRun(t, b, "", append(args, "--dry-run")...)); !got.DryRun || got.Topics[0].Action != restore.Create || got.Topics[0].Restored {
		t.Errorf("dry run: %+v", got)
	}
	failed := run(t, b, "", args...)
	if got := parse(failed.out); failed.code != 1 || !strings.Contains(failed.err, "orders/1: offsets 1 to 4: get packs/c1/1-0-0: object not found") ||
		got.Topics[0].Restored || !got.Topics[1].Restored || got.Error == "" {
		t.Fatalf("got %+v", failed)
	}
	advice := regexp.MustCompile(`change --at to (\S+) and repeat the command with (\S+),`).FindStringSubmatch(failed.err)
	args[2] = "--at=" + advice[1]
	salvaged := run(t, b, "", append(args, advice[2])...)
	if salvaged.code != 0 || !strings.Contains(salvaged.err, "consumers skip them:\n  orders/1: offsets 1 to 4") {
		t.Fatalf("got %+v", salvaged)
	}
	if got := parse(salvaged.out).Topics[0]; !got.Restored || got.Records != 1 || len(got.Lost) != 1 || got.Lost[0].To != 5 || len(b.Stored("orders", 1)) != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestRestoreOfTieredTopicWithoutStore(t *testing.T) {
	t.Parallel()
	b, dir := startBroker(t), storeCuts(t)
	addCut(t, dir, func(c *cut.Cut) {
		config := &c.Document.Topics[0].Config
		config.RemoteStorage, config.LocalRetentionMS = new(true), new(int64(1000))
		config.Kafka = &map[string]string{"remote.storage.enable": "TRUE"}
	})
	if r := run(t, b, "", "restore", "--from=file://"+dir); r.code == 0 || !strings.Contains(r.err, "use --skip tiering") {
		t.Errorf("got %+v, want a failure that names the flag", r)
	}
	if r := run(t, b, "", "restore", "--from=file://"+dir, "--dry-run"); r.code == 0 || !strings.Contains(r.err, "topic orders is tiered") {
		t.Errorf("got %+v, want the plan to fail", r)
	}
	mustRun(t, b, "", "restore", "--from=file://"+dir, "--skip=tiering", "--keep-records", "--margin=0")
	if got := mustRun(t, b, "", "topics", "describe", "orders"); b.Count("orders") != 1 || strings.Contains(got, "remote") || strings.Contains(got, "local-retention") {
		t.Errorf("%d records in\n%s", b.Count("orders"), got)
	}
}

func TestRestorePlansSchemas(t *testing.T) {
	t.Parallel()
	b, dir := startBroker(t), storeCuts(t)
	b.Do("POST /registry/subjects/live/versions", `{"schema":"\"int\""}`, nil)
	addCut(t, dir, func(c *cut.Cut) {
		schema := core.Schema{Type: "AVRO", Text: `"string"`}
		c.Document.Schemas.Versions = []core.SchemaVersion{
			{Subject: "orders-value", Version: 1, ID: 2, Schema: schema}, {Subject: "unrelated", Version: 1, ID: 1, Schema: schema},
		}
	})
	if r := run(t, b, "", "restore", "--from=file://"+dir, "--dry-run"); r.code == 0 || !strings.Contains(r.err, "schema id 1 ") {
		t.Errorf("got %+v, want the plan to fail", r)
	}
	got := mustRun(t, b, "", "restore", "--from=file://"+dir, "--dry-run", "--topic=orders", "--as=old")
	if !strings.Contains(got, "old-value version 1 (id 2)") || strings.Contains(got, "unrelated") {
		t.Errorf("plan:\n%s", got)
	}
}

func TestTopicsShowAnUnfinishedRestore(t *testing.T) {
	t.Parallel()
	b, dir := startBroker(t), storeCuts(t)
	packs, away := filepath.Join(dir, "packs"), filepath.Join(t.TempDir(), "packs")
	for _, step := range []struct {
		from, to   string
		unfinished bool
	}{{packs, away, true}, {away, packs, false}} {
		if err := os.Rename(step.from, step.to); err != nil {
			t.Fatal(err)
		}
		if r := run(t, b, "", "restore", "--from=file://"+dir); (r.code != 0) != step.unfinished {
			t.Fatalf("restore: %+v", r)
		}
		for _, args := range [][]string{{"topics", "list"}, {"topics", "describe", "orders"}} {
			if r := run(t, b, "", args...); r.code != 0 || strings.Contains(r.out+r.err, "unfinished") != step.unfinished {
				t.Errorf("%v: got %+v, want unfinished=%t", args, r, step.unfinished)
			}
		}
	}
}
