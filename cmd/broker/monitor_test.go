package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Mistakes of a burrow.toml are found in what was made of it, and the lines that they name are there.
func TestMistakesOfABurrowFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "burrow.toml")
	if err := os.WriteFile(path, []byte("[general]\npidfile=\"x\"\n\n[cluster.local]\nclass-name=\"kafka\"\nservers=[\"kafka\"]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var notes, mistakes strings.Builder
	text, name, err := monitorSettings("", path, &notes)
	if err != nil || notes.String() != path+": ignoring unsupported setting general.pidfile\n" {
		t.Fatalf("%q, %v", notes.String(), err)
	}
	if _, err := makeMonitor(text, name, &mistakes); err == nil {
		t.Fatal("a server without a port is taken")
	}
	line := 0
	if _, err := fmt.Sscanf(mistakes.String(), path+", as --print shows it: line %d: clusters.local.kafka.servers[0]", &line); err != nil {
		t.Fatalf("%s: %v", mistakes.String(), err)
	}
	if lines := strings.Split(string(text), "\n"); !strings.Contains(lines[line-1], "- kafka") {
		t.Errorf("line %d is %q", line, lines[line-1])
	}
}
