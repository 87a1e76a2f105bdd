//go:build integration

package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// storeCuts writes three cuts of a topic with one record to a directory. The last is inconsistent.
func storeCuts(t *testing.T) (dir string) {
	dir = t.TempDir()
	store, err := objectstore.Open(objectstore.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	var b recordbatch.Builder
	b.Reset(now.UnixMilli())
	b.Append(&recordbatch.Record{Value: []byte("order"), Timestamp: now.UnixMilli()})
	batch := b.Seal(nil)
	h, _ := recordbatch.Check(batch)
	log := cut.Log{LogID: topology.LogID{Topic: uuid.New(), Partition: 1}, End: 1}
	for i, reason := range []string{"", "", "stuck"} {
		at := now.Add(time.Duration(i-3) * time.Minute)
		packer := cut.NewPacker(store, "c1", at, 0)
		packer.Add(h, batch)
		log.Extents = packer.EndExtent(nil, log.LogID, 1)
		if err := packer.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		doc := manifest.Document{Topics: []manifest.Topic{{Name: "orders", ID: log.Topic.String(), Partitions: 2}}}
		if _, err := cut.Write(t.Context(), store, &cut.Cut{Cluster: "c1", Time: at, Inconsistent: reason, Document: doc, Logs: []cut.Log{log}}); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestBackupsListAndVerify(t *testing.T) {
	t.Parallel()
	dir := storeCuts(t)
	from := "--from=file://" + dir
	last := regexp.MustCompile(`"bytes": \d{3}`).ReplaceAllString(mustRun(t, nil, "", "backups", "list", from, "--last=1", "--json"), `"bytes": N`)
	golden(t, "backups", mustRun(t, nil, "", "backups", "list", from)+last+mustRun(t, nil, "", "backups", "verify", from))

	packs, _ := filepath.Glob(filepath.Join(dir, "packs/c1/*"))
	stored, err := os.ReadFile(packs[1])
	if err != nil {
		t.Fatal(err)
	}
	stored[7]++ // in the base offset, which a batch's checksum omits
	if err := os.WriteFile(packs[1], stored, 0o600); err != nil {
		t.Fatal(err)
	}
	mustRun(t, nil, "", "backups", "verify", from, "--at=150s")
	if err := os.Remove(packs[0]); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"verify " + from:                      "orders/1: offsets 0 to 0: packs/c1/1772355480000-0-0: backup is damaged",
		"verify --at=150s " + from:            "1 of 2 partitions cannot be restored",
		"verify --at=1h " + from:              "the oldest is from 2026-03-01T08:57:00.000Z",
		"verify --at=soon " + from:            "--at",
		"verify --topic=other " + from:        `has no topic "other"`,
		"verify --from=file://" + t.TempDir(): "the store has no cuts",
		"list " + from + "/absent":            "absent",
		"list":                                "SKEIN_ARCHIVE_URL",
	} {
		if r := run(t, nil, "", strings.Fields("backups "+args)...); r.code == 0 || !strings.Contains(r.out+r.err, want) {
			t.Errorf("%s: got %+v, want a failure with %q", args, r, want)
		}
	}
}

// addCut stores a changed copy of the newest consistent cut, as the newest of all.
func addCut(t *testing.T, dir string, change func(*cut.Cut)) {
	t.Helper()
	store, err := objectstore.Open(objectstore.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	c, err := cut.Load(t.Context(), store, "cuts/c1/20260301T085800.000Z-0")
	if err != nil {
		t.Fatal(err)
	}
	c.Time = now
	change(c)
	if _, err := cut.Write(t.Context(), store, c); err != nil {
		t.Fatal(err)
	}
}

func TestVerifyDoesNotPassOnTheEmptyReplacement(t *testing.T) {
	t.Parallel()
	dir := storeCuts(t)
	addCut(t, dir, func(c *cut.Cut) { *c = cut.Cut{Cluster: "c2", Time: now} })
	if r := run(t, nil, "", "backups", "list", "--last=1", "--from=file://"+dir); r.code != 0 || !strings.Contains(r.err, `"c1" from`) {
		t.Errorf("the list hides a cluster: %+v", r)
	}
	if got := mustRun(t, nil, "", "backups", "list", "--cluster=c1", "--from=file://"+dir); strings.Count(got, " c1\n") != 3 || strings.Contains(got, "c2") {
		t.Errorf("the cuts of c1:\n%s", got)
	}
	for _, c := range []struct {
		cluster string
		code    int
		want    string
	}{
		{"", 1, "choose one with --cluster\n  \"c1\" from"},
		{"c1", 0, "Records  1 "},
		{"c2", 0, "Records  0 "},
		{"c3", 1, `no cuts of cluster "c3"`},
	} {
		args := []string{"backups", "verify", "--from=file://" + dir}
		if c.cluster != "" {
			args = append(args, "--cluster", c.cluster)
		}
		if r := run(t, nil, "", args...); r.code != c.code || !strings.Contains(r.out+r.err, c.want) {
			t.Errorf("cluster %q: got %+v, want status %d and %q", c.cluster, r, c.code, c.want)
		}
	}
}

func TestBackupsListExplainsAnEmptyStore(t *testing.T) {
	t.Parallel()
	if r := run(t, nil, "", "backups", "list", "--json", "--from=file://"+t.TempDir()); r.code != 0 || r.out != "[]\n" || !strings.Contains(r.err, "no cuts") {
		t.Errorf("got %+v", r)
	}
}

func TestAdoptNeedsConfirmationWithoutATerminal(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t).Proxy()
	if got := run(t, b, "", "backups", "adopt"); got.code == 0 || !strings.Contains(got.err, "--yes") || len(b.Requests()) > 0 {
		t.Errorf("%+v after the requests %v", got, b.Requests())
	}
}

func TestRestoreReportsAFailedPlanAsJSON(t *testing.T) {
	t.Parallel()
	got := run(t, nodetest.Start(t).Proxy(), "", "restore", "--from=file://"+t.TempDir(), "--json")
	var report struct{ Error string }
	if err := json.Unmarshal([]byte(got.out), &report); err != nil || got.code != 1 || report.Error == "" {
		t.Errorf("%+v: %v", got, err)
	}
}
