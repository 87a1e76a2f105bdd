//go:build cluster

package libraries

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// tutorialStep captures the action, the argument and the text of a marked block in a tutorial:
//
//	<!-- save: FILE -->  write the block to FILE
//	<!-- run: TEXT -->   run the commands, which must print TEXT
//	<!-- poll: TEXT -->  repeat the commands until they print TEXT
//	<!-- start -->       leave the command running until the end of the page
//	<!-- output -->      wait until that command has printed the block
var tutorialStep = regexp.MustCompile("<!-- (\\w+)(?:: (.*))? -->\n```\\w+\n((?s).*?)```")

// testTutorials follows the tutorials. They need the Python package, which the documentation's own
// tests cannot install.
func (p *project) testTutorials(t *testing.T) {
	for _, name := range []string{"streams.md", "jobs.md"} {
		t.Run(name, func(t *testing.T) { p.followTutorial(t, name) })
	}
}

func (p *project) followTutorial(t *testing.T, name string) {
	page, err := os.ReadFile(filepath.Join(harness.Root(), "docs", "start", name))
	check(t, err)
	binary, err := harness.Binary()
	check(t, err)
	dir := t.TempDir()
	check(t, os.Symlink(binary, filepath.Join(dir, "broker")))
	address := harness.Start(t, harness.Options{}).URL(harness.AdminPort, "")
	shell := func(commands string) []string {
		path := "PATH=" + dir + string(os.PathListSeparator) + os.Getenv("PATH")
		return []string{path, "SKEIN_BROKER=" + address, "sh", "-ec", `cd "$0"; ` + commands, dir, name}
	}

	var program worker
	for _, step := range tutorialStep.FindAllStringSubmatch(string(page), -1) {
		action, argument := step[1], step[2]
		text := strings.ReplaceAll(step[3], "http://127.0.0.1:9250", address)
		switch action {
		case "save":
			check(t, os.WriteFile(filepath.Join(dir, argument), []byte(text), 0o644))
		case "run":
			out := p.run(t, shell(text)...)
			if !strings.Contains(out, argument) {
				t.Fatalf("%sdid not print %q:\n%s", text, argument, out)
			}
		case "poll":
			program.Await(text+"prints "+argument, func() bool {
				return strings.Contains(p.run(t, shell(text)...), argument)
			})
		case "start":
			program = p.start(t, shell("exec "+text)...)
		case "output":
			program.awaitOutput(text)
		default:
			t.Fatalf("unknown action %q", action)
		}
	}
	if program.Process == nil {
		t.Fatal("the tutorial starts no program")
	}
	program.stop(t, syscall.SIGTERM)
}
