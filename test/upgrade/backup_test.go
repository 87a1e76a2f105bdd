//go:build cluster

package upgrade

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// A release's backup restores its records, offsets, accounts, schemas, jobs and schedules.
func testBackup(t *testing.T, old, current release) {
	security := harness.NewSecurity(t)
	store := "file://" + filepath.ToSlash(t.TempDir())
	origin := harness.Start(t, harness.Options{
		Binary: old.binary, Security: security, Env: map[string]string{"SKEIN_ARCHIVE_URL": store, "SKEIN_BACKUP_INTERVAL": "1s"},
	})
	writeDataset(t, origin)
	writeAccounts(t, origin)
	writeSchemas(t, origin)
	if old.format >= 5 {
		writeQueues(t, origin)
	}
	if old.format >= 6 {
		writeJobOperations(t, origin)
	}
	awaitCut(t, current, store, time.Now())
	origin.Kill()

	c := harness.StartCluster(t, harness.ClusterOptions{Size: 1, Security: security})
	run(t, "", current.binary, "backups", "verify", "--from", store)
	run(t, "", current.binary, append([]string{"restore", "--from", store, "--yes"}, cliFlags(c, security)...)...)
	b := c.Broker(0)
	checkRestoredDataset(t, b)
	checkAccounts(t, b)
	checkSchemas(t, b)
	if old.format >= 5 {
		checkQueues(t, b)
	}
	if old.format >= 6 {
		checkJobOperations(t, b)
	}
}

// awaitCut waits until a store has a consistent cut of a moment after since.
func awaitCut(t *testing.T, current release, store string, since time.Time) {
	consistent := regexp.MustCompile(`(?m)^(\S+)\s+\S+\s+consistent`)
	harness.Eventually(t, settle, "a cut has all writes", func() bool {
		list, _ := exec.CommandContext(t.Context(), current.binary, "backups", "list", "--from", store).Output() // none may exist yet
		for _, row := range consistent.FindAllStringSubmatch(string(list), -1) {
			at, err := time.Parse(time.RFC3339, row[1])
			mustAll(t, err)
			if at.After(since) {
				return true
			}
		}
		return false
	})
}

// checkRestoredDataset is checkDataset without its append, whose offset would follow the margin.
func checkRestoredDataset(t *testing.T, b *harness.Broker) {
	checkDatasetSettings(t, b)
	checkGroupResumes(t, b, datasetRecords)
	checkDatasetRecords(t, b, datasetRecords)
}
