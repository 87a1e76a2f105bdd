package docs

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// block is a fenced block of shell commands that is marked as tested.
type block struct {
	line   int // of the page where it begins
	text   string
	prints string
}

// tested finds the marked blocks of a page. A mark without a block of sh after it is an error.
func tested(page string) (blocks []block, err error) {
	lines := strings.Split(page, "\n")
	for i := 0; i < len(lines); i++ {
		mark, ok := strings.CutPrefix(strings.TrimSpace(lines[i]), "<!-- tested")
		if !ok {
			continue
		}
		b := block{line: i + 2, prints: strings.TrimSpace(strings.TrimPrefix(strings.TrimSuffix(mark, "-->"), ":"))}
		if i++; i == len(lines) || lines[i] != "```sh" {
			return nil, fmt.Errorf("line %d: a mark without a block of sh after it", i)
		}
		for i++; lines[i] != "```"; i++ {
			b.text += lines[i] + "\n"
			if i+1 == len(lines) {
				return nil, fmt.Errorf("line %d: the block does not end", b.line)
			}
		}
		blocks = append(blocks, b)
	}
	return blocks, nil
}

// prelude makes a failing command fail the block, curl included. What the pages say to 127.0.0.1 goes to the broker of
// the test, which has an address of its own.
const prelude = `set -euo pipefail
curl() { command curl --silent --show-error --fail-with-body --max-time 30 "$@"; }
`

func run(t *testing.T, dir, host, commands string) (string, error) {
	t.Helper()
	harness.Need(t, "bash", "curl")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", prelude+strings.ReplaceAll(commands, "127.0.0.1", host))
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "SKEIN_BROKER="+host+":9250", "U=http://"+host+":9250/v1", "PATH="+dir+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// entrance is how the commands of a page reach a cluster of three brokers.
type entrance struct {
	name string
	open func(t *testing.T, hosts []string) string // the address that stands for 127.0.0.1
	port string                                    // the only one, for HTTP; empty: each has its own
}

// The pages hold through each: by the addresses of the brokers, through the port 9250 of one of them alone, and through something
// that gives each connection, so each curl, to the next broker.
var entrances = []entrance{
	{"brokers", func(_ *testing.T, hosts []string) string { return hosts[0] }, ""},
	{"one port", func(_ *testing.T, hosts []string) string { return hosts[1] }, ":9250"},
	{"round robin", func(t *testing.T, hosts []string) string { return harness.StartRoundRobin(t, hosts...).Host }, ""},
}

func TestCommandsOfThePages(t *testing.T) {
	integration.Test(t)
	pages, err := filepath.Glob(filepath.Join(harness.Root(), "docs", "*", "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, path := range append(pages, filepath.Join(harness.Root(), "README.md")) {
		name := filepath.Base(path)
		page, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		blocks, err := tested(string(page))
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if len(blocks) == 0 {
			continue
		}
		found += len(blocks)
		for i, e := range entrances {
			if i > 0 && os.Getenv("SKEIN_SOAK") == "" {
				break // each entrance needs its own cluster
			}
			t.Run(name+"/"+e.name, func(t *testing.T) {
				t.Parallel()
				runPage(t, name, blocks, e)
			})
		}
	}
	if found < 10 {
		t.Errorf("only %d blocks are marked as tested", found)
	}
}

// onePort are the ports of HTTP whose paths 9250 has too, as they stand in the pages.
var onePort = regexp.MustCompile(`:925[12]\b`)

// startDev runs "broker dev" and waits until its three brokers have formed a cluster.
func startDev(t *testing.T) (*harness.Broker, []string) {
	hosts := harness.FreeHosts(t, 3)
	broker := harness.Start(t, harness.Options{Args: []string{"dev"}, Host: hosts[0], Env: map[string]string{"SKEIN_BIND": hosts[0]}})
	for _, host := range hosts {
		harness.Eventually(t, 20*time.Second, host+" is ready", func() bool {
			r, err := http.Get("http://" + host + ":9250/v1/cluster")
			if err != nil {
				return false
			}
			defer r.Body.Close()
			var view harness.ClusterView
			return json.NewDecoder(r.Body).Decode(&view) == nil && len(view.Ranges) == len(hosts) &&
				!slices.ContainsFunc(view.Brokers, func(b harness.BrokerView) bool { return !b.Ready })
		})
	}
	return broker, hosts
}

// runPage runs the blocks of a page against three fresh brokers.
func runPage(t *testing.T, name string, blocks []block, e entrance) {
	_, hosts := startDev(t)
	at := e.open(t, hosts)
	dir := folderWithBroker(t)
	for _, block := range blocks {
		text := block.text
		if e.port != "" && !strings.Contains(text, "/status") { // each port has one of its own
			text = onePort.ReplaceAllString(text, e.port)
		}
		out, err := run(t, dir, at, text)
		if err != nil {
			t.Fatalf("%s:%d: %v\n%s\nprinted\n%s", name, block.line, err, text, out)
		}
		if !strings.Contains(out, block.prints) && !(e.port != "" && strings.Contains(block.prints, "9251")) {
			t.Errorf("%s:%d: %q is not in what\n%s\nprints:\n%s", name, block.line, block.prints, text, out)
		}
	}
}

// folderWithBroker is a temporary folder with the broker in it.
func folderWithBroker(t *testing.T) string {
	t.Helper()
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(binary, filepath.Join(dir, "broker")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestCurlLinesOfDev runs the three lines that `broker dev` prints.
func TestCurlLinesOfDev(t *testing.T) {
	b, hosts := startDev(t)
	host := hosts[0]
	var curl []string
	harness.Eventually(t, 5*time.Second, "three curl lines are printed", func() bool {
		curl = nil
		for line := range strings.Lines(b.Stdout()) {
			if line = strings.TrimSpace(line); strings.HasPrefix(line, "curl ") {
				curl = append(curl, line)
			}
		}
		return len(curl) == 3
	})
	out, err := run(t, t.TempDir(), host, strings.Join(curl, "\n"))
	if err != nil {
		t.Fatalf("%s\n%v\n%s", curl, err, out)
	}
	if !strings.Contains(out, `"value":{"productId":123,"units":-5}`) {
		t.Errorf("%s\nprint\n%s", curl, out)
	}
	// A terminal that is closed ends it as Ctrl-C does, unless nohup runs the tests.
	hangup := syscall.SIGHUP
	if signal.Ignored(hangup) {
		hangup = syscall.SIGTERM
	}
	if err := b.Signal(hangup); err != nil {
		t.Fatal(err)
	}
	<-b.Done()
	if n := strings.Count(b.Log(), "broker has stopped"); n != 3 {
		t.Errorf("%d brokers have stopped, want 3:\n%s", n, b.Log())
	}
}
