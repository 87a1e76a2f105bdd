//go:build kafka

package kafkaclients

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

const installTimeout = 5 * time.Minute

var installing sync.Map // of *sync.Mutex by script

// install runs a script in a cached directory that holds copies of the input files, and returns the
// directory. The script runs again only if it or an input changes.
func install(t *testing.T, script string, inputs ...string) string {
	t.Helper()
	lock, _ := installing.LoadOrStore(script, new(sync.Mutex))
	lock.(*sync.Mutex).Lock()
	defer lock.(*sync.Mutex).Unlock()
	cache, err := os.UserCacheDir()
	check(t, err)
	cache = filepath.Join(cache, "skein-test")
	check(t, os.MkdirAll(cache, 0o755))
	staging, err := os.MkdirTemp(cache, "staging-")
	check(t, err)
	defer os.RemoveAll(staging)

	key := []byte(script)
	for _, input := range inputs {
		key = append(key, copyInto(t, staging, input)...)
	}
	dir := filepath.Join(cache, fmt.Sprintf("kafkaclients-%.8x", sha256.Sum256(key)))
	if _, err := os.Stat(dir); err != nil {
		cmd := command(t, installTimeout, "sh", "-ec", script)
		cmd.Dir = staging
		output(t, cmd)
		if err := os.Rename(staging, dir); !os.IsExist(err) { // another process may have won
			check(t, err)
		}
	}
	return dir
}

func copyInto(t *testing.T, dir, file string) (content []byte) {
	t.Helper()
	content, err := os.ReadFile(file)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, filepath.Base(file)), content, 0o644))
	return content
}

// python returns the command line of a Python program that can import the pinned packages.
func python(t *testing.T, args ...string) []string {
	dir := install(t, "python3 -m pip install --no-compile --target . -r requirements.txt", "testdata/requirements.txt")
	return append([]string{"env", "PYTHONPATH=" + dir, "python3"}, args...)
}

// node returns the command line of a script that can import KafkaJS. It runs a copy, because Node
// resolves imports from the script's location.
func node(t *testing.T, script string) []string {
	const manifest = "../../examples/javascript/package.json"
	packages, dir := install(t, "npm install --ignore-scripts --no-audit", manifest), t.TempDir()
	check(t, os.Symlink(filepath.Join(packages, "node_modules"), filepath.Join(dir, "node_modules")))
	copyInto(t, dir, manifest)
	copyInto(t, dir, script)
	return []string{"node", filepath.Join(dir, filepath.Base(script))}
}

// goProgram builds the main package in dir and returns its command line.
func goProgram(t *testing.T, dir string) []string {
	path := filepath.Join(t.TempDir(), "program")
	output(t, command(t, installTimeout, "go", "-C", dir, "build", "-o", path))
	return []string{path}
}
