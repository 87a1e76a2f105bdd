package harness

import (
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
)

// LastRelease is the commit of the newest release, 0.10.0.
const LastRelease = "f80a6cf8"

// compiling serializes builds of releases, which would otherwise each compile the same dependencies.
var compiling sync.Mutex

// ReleasedSource returns the cached source tree of a commit, which the caller must not change.
// It needs a full clone.
func ReleasedSource(t testing.TB, commit string) string {
	t.Helper()
	return Install(t, extractScript(commit))
}

// ReleasedBroker returns the cached executable of a commit.
func ReleasedBroker(t testing.TB, commit string) string {
	t.Helper()
	dir := BuildReleased(t, commit, "go build -ldflags=-w -o ../broker ./cmd/broker")
	return filepath.Join(dir, "broker")
}

// BuildReleased is Install for a script that runs in a temporary source tree of a commit. The tree's
// parent holds the inputs, and is the directory that is cached for this Go version and returned.
func BuildReleased(t testing.TB, commit, script string, inputs ...string) string {
	t.Helper()
	compiling.Lock()
	defer compiling.Unlock()
	// With -trimpath, the temporary trees of one commit share the build cache.
	const wrapper = `# %s
		export GOFLAGS='-buildvcs=false -trimpath'
		mkdir src
		cd src
		%s
		%s
		cd ..
		rm -r src`
	return Install(t, fmt.Sprintf(wrapper, runtime.Version(), extractScript(commit), script), inputs...)
}

func extractScript(commit string) string {
	return fmt.Sprintf(`git -C "$REPOSITORY" archive %s >source.tar; tar -xf source.tar; rm source.tar`, commit)
}
