//go:build cluster

package security

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestDataWithUsersNeedsAuthToBeSet(t *testing.T) {
	bare := harness.Options{Dir: t.TempDir(), Host: harness.FreeHost(t), DefaultAuth: true}
	for range 2 { // a run without users leaves nothing that stops the next one
		b := harness.Start(t, bare)
		b.MustProduce(t, "orders", "k", "v")
		wantText(t, b.Log(), "serves only this machine")
		b.Kill()
	}
	secured := harness.Start(t, harness.Options{Dir: bare.Dir, Host: bare.Host, Security: harness.NewSecurity(t)})
	addAccount(t, secured, "alice")
	secured.Kill()
	before := modificationTimes(t, bare.Dir)

	bare.NoReady = true
	refused := harness.Start(t, bare)
	harness.Eventually(t, 30*time.Second, "the broker exits", func() bool { return !refused.Alive() })
	for _, want := range []string{"has users", "SKEIN_AUTH=required", "SKEIN_AUTH=off"} {
		wantText(t, refused.Log(), want)
	}
	if after := modificationTimes(t, bare.Dir); !maps.Equal(before, after) {
		t.Errorf("the directory changed from\n%v\nto\n%v", before, after)
	}

	open := harness.Start(t, harness.Options{Dir: bare.Dir, Host: bare.Host, Env: map[string]string{"SKEIN_AUTH": "off"}})
	open.MustProduce(t, "orders", "k", "v")
}

func modificationTimes(t *testing.T, dir string) map[string]int64 {
	times := map[string]int64{}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		info, err := os.Stat(path)
		if err == nil {
			times[path] = info.ModTime().UnixNano()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return times
}
