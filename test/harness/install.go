package harness

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

const installTimeout = 15 * time.Minute

var installing sync.Map // of *sync.Mutex by script

// Install runs a shell script in a cached directory that holds copies of the input files, and returns
// the directory. The script runs again only if it, an input or the Python that it uses changes. The
// directory is renamed when the script succeeds, so the result must not depend on its path. $REPOSITORY
// is the checkout.
func Install(t testing.TB, script string, inputs ...string) string {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	lock, _ := installing.LoadOrStore(script, new(sync.Mutex))
	lock.(*sync.Mutex).Lock()
	defer lock.(*sync.Mutex).Unlock()
	cache, err := os.UserCacheDir()
	check(err)
	cache = filepath.Join(cache, "skein-test")
	check(os.MkdirAll(cache, 0o755))
	staging, err := os.MkdirTemp(cache, "staging-")
	check(err)
	defer os.RemoveAll(staging)

	key := []byte(script)
	if strings.Contains(script, "python3") { // compiled packages work with one version only
		version, err := exec.Command("python3", "--version").Output()
		check(err)
		key = append(key, version...)
	}
	for _, input := range inputs {
		key = append(key, CopyInto(t, staging, input)...)
	}
	dir := filepath.Join(cache, fmt.Sprintf("install-%.8x", sha256.Sum256(key)))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	ctx, cancel := context.WithTimeout(t.Context(), installTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir, cmd.WaitDelay = staging, 5*time.Second
	cmd.Env = append(cmd.Environ(), "REPOSITORY="+Root())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	if err := os.Rename(staging, dir); !os.IsExist(err) { // another process may have won
		check(err)
	}
	return dir
}

// CopyInto copies a file into a directory and returns its content.
func CopyInto(t testing.TB, dir, file string) []byte {
	t.Helper()
	content, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, filepath.Base(file)), content, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	return content
}
