//go:build cluster

package libraries

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

var (
	programBlock = regexp.MustCompile("```(python|js)\n")
	brokerURL    = regexp.MustCompile(`https?://127\.0\.0\.1:9250`)
	endlessCall  = regexp.MustCompile(`client\.(work|consume)\(`)
)

// testGuides runs the marked blocks of the guides to jobs and streams. Each page gets its own
// broker. Every block of Python or JavaScript must have one of these marks:
//
//	<!-- prelude -->        the lines with which each later block starts
//	<!-- prints: A | B -->  a program that must print A and then B
//	<!-- save: FILE -->     a whole Python program, which runs until the end of the page
//	<!-- browser -->        a part of a web application, which test/interop/pages runs
//
// Other blocks may have the marks run, poll and output of tutorialStep, or:
//
//	<!-- secure -->         continue with a new, secured broker, as its administrator
//
// test/repo/docs runs the blocks that are marked as tested.
func (p *project) testGuides(t *testing.T) {
	for _, path := range []string{
		"jobs/queues.md", "jobs/workers.md", "jobs/schedules.md",
		"streams/producing.md", "streams/consuming.md", "streams/key-order.md", "streams/browsers.md",
	} {
		t.Run(filepath.Base(path), func(t *testing.T) { p.followGuide(t, path) })
	}
}

// guideReader is the state of someone who follows a guide.
type guideReader struct {
	*project
	workDir string // has the broker's executable, and the files that the guide creates
	address string
	login   []string // environment variables
}

func (p *project) newGuideReader(t *testing.T, b *harness.Broker) *guideReader {
	binary, err := harness.Binary()
	check(t, err)
	r := &guideReader{project: p, workDir: t.TempDir(), address: b.URL(harness.AdminPort, "")}
	check(t, os.Symlink(binary, filepath.Join(r.workDir, "broker")))
	return r
}

func (p *project) followGuide(t *testing.T, path string) {
	page, err := os.ReadFile(filepath.Join(harness.Root(), "docs", path))
	check(t, err)
	r := p.newGuideReader(t, harness.Start(t, harness.Options{}))

	var prelude string
	var saved []worker
	marked := 0
	for _, step := range tutorialStep.FindAllStringSubmatch(string(page), -1) {
		action, argument := step[1], step[2]
		text := brokerURL.ReplaceAllString(step[3], r.address)
		switch action {
		case "prelude":
			prelude = text
			marked++
		case "prints":
			want := strings.Split(argument, " | ")
			if strings.Contains(step[0], "```js\n") {
				r.runScript(t, text, want)
			} else {
				p.runGuideProgram(t, prelude+text, want)
			}
			marked++
		case "save":
			check(t, os.WriteFile(filepath.Join(r.workDir, argument), []byte(text), 0o644))
			saved = append(saved, p.start(t, r.shell("exec python3 "+argument)...))
			marked++
		case "output":
			saved[len(saved)-1].awaitOutput(text)
		case "run":
			printed := p.run(t, r.shell(text)...)
			if !strings.Contains(printed, argument) {
				t.Fatalf("%sdid not print %q:\n%s", text, argument, printed)
			}
		case "poll":
			harness.Eventually(t, timeout, text+"prints "+argument, func() bool {
				return strings.Contains(p.run(t, r.shell(text)...), argument)
			})
		case "browser":
			marked += len(programBlock.FindAllString(step[0], -1))
		case "secure":
			r.startSecuredBroker(t)
		case "tested":
		default:
			t.Fatalf("unknown action %q", action)
		}
	}
	for _, program := range saved {
		program.stop(t, syscall.SIGTERM)
	}
	if blocks := len(programBlock.FindAll(page, -1)); marked == 0 || marked != blocks {
		t.Errorf("%d of %d blocks are marked", marked, blocks)
	}
}

func (r *guideReader) startSecuredBroker(t *testing.T) {
	security := harness.NewSecurity(t)
	r.address = harness.Start(t, harness.Options{Security: security}).URL(harness.AdminPort, "")
	r.login = []string{
		"SKEIN_USER=admin", "SKEIN_PASSWORD_FILE=" + security.PasswordFile, "SKEIN_CA_FILE=" + security.CAFile,
		"CURL_CA_BUNDLE=" + security.CAFile, "NODE_EXTRA_CA_CERTS=" + security.CAFile,
	}
}

// shell returns the arguments that run commands in the reader's terminal.
func (r *guideReader) shell(commands string) []string {
	path := "PATH=" + r.workDir + string(os.PathListSeparator) + os.Getenv("PATH")
	return slices.Concat(r.login, []string{path, "SKEIN_BROKER=" + r.address, "sh", "-ec", `cd "$0"; ` + commands, r.workDir, "shell"})
}

// runScript runs a web page's script in Node until it has printed want.
func (r *guideReader) runScript(t *testing.T, source string, want []string) {
	node := []string{"node", "--input-type=module", "-e", source, "page"}
	script := r.start(t, slices.Concat(r.login, node)...)
	defer script.Kill()
	script.Await("it prints "+strings.Join(want, " and "), func() bool { return containsInOrder(script.Output(), want) })
}

// runGuideProgram runs a Python program, which must print want and exit with 0. A worker or
// consumer gets SIGTERM once it has printed that.
func (p *project) runGuideProgram(t *testing.T, source string, want []string) {
	if !endlessCall.MatchString(source) {
		out := p.run(t, "python3", "-c", source)
		if !containsInOrder(out, want) {
			t.Fatalf("%sdid not print %q:\n%s", source, want, out)
		}
		return
	}
	program := p.start(t, "python3", "-u", "-c", source, "worker")
	for _, text := range want {
		program.awaitOutput(text)
	}
	program.stop(t, syscall.SIGTERM)
	if !containsInOrder(program.Output(), want) {
		t.Fatalf("%sdid not print %q in that order:\n%s", source, want, program.Output())
	}
}

func containsInOrder(text string, parts []string) bool {
	for _, part := range parts {
		_, rest, found := strings.Cut(text, part)
		if !found {
			return false
		}
		text = rest
	}
	return true
}
