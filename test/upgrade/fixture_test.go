package upgrade

import (
	"archive/zip"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

var writeFlag = flag.Int("write-fixture", 0, "write the fixture of this format version with the broker under test")

// Every format version has a fixture, which opens whole and reaches the base level by itself.
func TestFixtures(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for version := 1; version <= int(topology.LatestLevel); version++ {
		t.Run(fmt.Sprint("format", version), func(t *testing.T) {
			t.Parallel()
			path := fmt.Sprintf("testdata/format%d.zip", version)
			if version == *writeFlag {
				writeFixture(t, path, version)
				return
			}
			dir := extractFixture(t, path)
			if version >= 8 {
				checkRetentionIsKept(t, extractFixture(t, path), version >= 9)
			}
			if version >= 9 {
				checkSurvivor(t)
			}
			if version >= 2 {
				withAuth(t, dir, checkAccounts)
			}
			if version >= 3 {
				withKafka(t, dir, checkFormat3)
			}
			if version >= 4 {
				withKafka(t, dir, checkCodecs)
				withKafka(t, dir, checkTransactions)
				withAuth(t, dir, checkSchemas)
				withArchive(t, dir, checkTiered)
			}
			if version >= 5 {
				withArchive(t, dir, checkCopyAdoptsItsStore)
			}
			if version >= 6 {
				checkSQS(t, dir)
			}
			if version >= 7 {
				withAuth(t, dir, checkScheduleACL)
			}
			if version >= 8 {
				withAuth(t, dir, checkImportedKeys)
			}
			b := harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv})
			wantLevel(t, b, max(version, int(topology.BaseLevel)))
			checkDataset(t, b)
			if version >= 4 {
				checkFormat4(t, b)
			}
			if version >= 5 {
				checkQueues(t, b)
			}
			if version >= 6 {
				checkParkedJobs(t, b)
				checkJobOperations(t, b)
			}
			if version >= 7 {
				checkRemovedCap(t, b)
				checkFormat7(t, b)
			}
			if version >= 8 {
				checkFormat8(t, b)
			} else {
				fixtureGrowth.write(t, b) // a feature that the directory's level lacked
				fixtureGrowth.check(t, b)
			}
			if version >= 9 {
				checkFormat9(t, b)
			} else {
				fixtureLatest.write(t, b)
				fixtureLatest.check(t, b)
			}
			if version >= 2 {
				wantBody(t, b, "/v1/groups/strict/config", `"countTimeouts":true`)
				checkAccountsAreUnreadable(t, b, 404)
			}
			wantStoredLevel(t, dir, max(version, int(topology.BaseLevel)))
			b.Must(t, 200, "POST", port, "/v1/cluster/upgrade", "")
			b.Kill()
			wantLevel(t, harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv}), int(topology.LatestLevel))
		})
	}
}

// wantStoredLevel checks the file by which a release decides whether it may open a directory.
func wantStoredLevel(t *testing.T, dir string, level int) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "db", "SCHEMA"))
	if want := fmt.Sprintf("skein local database, schema %d\n", level); string(text) != want {
		t.Errorf("SCHEMA holds %q, %v; want %q", text, err, want)
	}
}

func extractFixture(t *testing.T, path string) string {
	archive, err := zip.OpenReader(path)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	dir := t.TempDir()
	if err := os.CopyFS(dir, archive); err != nil {
		t.Fatal(err)
	}
	return dir
}

// withBroker runs fn on a broker with a directory, and stops it.
func withBroker(t *testing.T, dir string, fn func(*testing.T, *harness.Broker)) {
	b := harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv})
	fn(t, b)
	_, err := b.Stop(time.Minute)
	mustAll(t, err)
}

func writeFixture(t *testing.T, path string, version int) {
	b := harness.Start(t, harness.Options{Env: datasetEnv})
	writeDataset(t, b)
	if version >= 2 {
		b.Must(t, 200, "PATCH", port, "/v1/groups/strict/config", `{"countTimeouts":true}`)
	}
	if _, err := b.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	if version >= 2 {
		withAuth(t, b.Dir, writeAccounts)
	}
	if version >= 3 {
		withKafka(t, b.Dir, writeFormat3)
	}
	if version >= 5 {
		withBroker(t, b.Dir, writeQueues)
	}
	if version >= 6 {
		writeParkedJobs(t, b.Dir)
		withBroker(t, b.Dir, writeJobOperations)
		writeSQS(t, b.Dir)
	}
	if version >= 7 {
		writeRemovedCap(t, b.Dir)
		writeFormat7(t, b.Dir)
	}
	if version >= 8 {
		writeFormat8(t, b.Dir)
	}
	if version >= 9 {
		withBroker(t, b.Dir, writeFormat9)
		writeSurvivor(t)
	}
	if version >= 4 {
		withKafka(t, b.Dir, writeCodecs)
		withKafka(t, b.Dir, writeTransactions)
		withAuth(t, b.Dir, writeSchemas)
		writeFormat4(t, b.Dir)
		withArchive(t, b.Dir, writeTiered)
		withArchive(t, b.Dir, writeLocalWindow)
	}
	zipFixture(t, path, b.Dir)
}

func zipFixture(t *testing.T, path, dir string) {
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	w := zip.NewWriter(f)
	if err := errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// writeFormat4 leaves a topic log that starts with a snapshot (T6), and a restored topic. The earlier
// steps have stored the other additions of that version, such as a topic's growths.
func writeFormat4(t *testing.T, dir string) {
	b := harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv})
	for range 70 {
		b.CreateTopic(t, "recreated", 1, "")
		b.Must(t, 204, "DELETE", port, "/v1/topics/recreated", "")
	}
	b.CreateTopic(t, "recreated", 2, "")
	b.Must(t, 200, "POST", port, "/v1/restore/metadata",
		`{"source":"cuts/a","document":{"topics":[{"name":"restored","id":"00000000-0000-4000-8000-000000000001","partitions":1,"config":{}}]}}`)
	id := b.Topic(t, "restored").ID
	b.Must(t, 200, "POST", port, "/v1/restore/topics/restored/partitions/0?from=0&to=5&start=0&topicId="+id, "")
	b.Must(t, 204, "POST", port, "/v1/restore/topics/restored/finish", fmt.Sprintf(`{"topicId":%q,"ends":[5],"margins":[[[0,5]]]}`, id))
	_, err := b.Stop(time.Minute)
	mustAll(t, err)
	b = harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv}) // it expects no late writes
	harness.Eventually(t, 2*time.Minute, "the tombstones expire", func() bool { return b.Metric(t, "skein_topic_tombstones") <= 1 })
	_, err = b.Stop(time.Minute)
	mustAll(t, err)
}

func checkFormat4(t *testing.T, b *harness.Broker) {
	wantBody(t, b, "/v1/topics/recreated", `"partitions":2`)
	wantBody(t, b, "/v1/topics/restored", `"margins":[[[0,5]]]`)
	checkTieredWithoutArchive(t, b)
	if n := b.Metric(t, "skein_topic_tombstones"); n != 1 { // of the topic "deleted"
		t.Errorf("%v tombstones, want 1", n)
	}
}

func TestNewClustersStartAtTheLatestLevel(t *testing.T) {
	for _, size := range []int{1, 4} {
		for _, b := range harness.StartCluster(t, harness.ClusterOptions{Size: size}).Live() {
			wantLevel(t, b, int(topology.LatestLevel))
		}
	}
}
