//go:build cluster

package libraries

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// A recipe is a consumer or worker that users copy from a page or from examples/.
type recipe struct {
	page  string // relative to the repository
	block string // the argument of its mark on the page; see tutorialStep. Empty for a whole file

	topic        string
	group, queue string // one is set
	output       string // a topic that gets exactly one record for each input
	value        string // of each input, instead of anyValue

	badValue, failure string // an input on which the handler fails, and what the program then prints

	isKafka bool // its client waits for a frozen broker for a minute or more
	mayStop bool // it may end with an error at a fault. Its supervisor starts it again
}

// anyValue has the fields that the handlers read.
const anyValue = `{"path":"/","image":7,"email":"ann@example.com","version":1,"step":"paid","cost":2}`

const (
	pythonReadme     = "clients/python/README.md"
	typeScriptReadme = "clients/typescript/README.md"
	goGuide          = "docs/libraries/go.md"
	libraryReference = "docs/reference/libraries.md"
	exactlyOnceGuide = "docs/streams/exactly-once.md"
)

// securedRecipes log in as their library's guide shows.
var securedRecipes = []recipe{
	{page: pythonReadme, block: "stats.py", topic: "pageviews", group: "stats", badValue: "{}", failure: "KeyError"},
	{page: pythonReadme, block: "resize.py", topic: "images", queue: "resize", badValue: "{}", failure: "KeyError"},
	{page: pythonReadme, block: "server.py", topic: "images", queue: "resize", badValue: "{}", failure: "KeyError"},
	{page: typeScriptReadme, block: "stats.mjs", topic: "pageviews", group: "stats", badValue: "null", failure: "TypeError"},
	{page: typeScriptReadme, block: "resize.mjs", topic: "images", queue: "resize", badValue: "null", failure: "TypeError"},
	{page: goGuide, block: "consume.go", topic: "orders", group: "billing", badValue: "[]", failure: "cannot unmarshal"},
	{page: libraryReference, block: "loop.go", topic: "orders", group: "billing"},
	{page: goGuide, block: "work.go", topic: "images", queue: "resize", output: "thumbnails", value: "package.json", badValue: "gone.png", failure: "no such file"},
	{page: exactlyOnceGuide, block: "process.go", topic: "orders", group: "invoicing", output: "invoices"},
	{page: "docs/start/jobs.md", block: "worker.py", topic: "registrations", queue: "welcome", badValue: "{}", failure: "KeyError"},
	{page: "docs/start/streams.md", block: "shipping.py", topic: "checkouts", group: "shipping", badValue: "{}", failure: "KeyError"},
	{page: "docs/streams/consuming.md", block: "tracking.py", topic: "parcels", group: "tracking", badValue: "{}", failure: "KeyError"},
}

// openRecipes have no login.
var openRecipes = []recipe{
	{page: "examples/python/http_orders.py", topic: "orders", queue: "python-http"},
	{page: "examples/python/http_exactly_once.py", topic: "orders", queue: "billing", output: "invoices"},
	{page: "examples/python/kafka_orders.py", topic: "orders", group: "python-kafka", isKafka: true},
	{page: "examples/javascript/http-orders.js", topic: "orders", queue: "javascript-http"},
	{page: "examples/javascript/kafka-orders.js", topic: "orders", group: "javascript-kafka", isKafka: true},
	{page: "examples/go/http/main.go", topic: "orders", group: "go-http"},
	{page: "examples/go/kafka/main.go", topic: "orders", group: "go-kafka", isKafka: true},
	{page: exactlyOnceGuide, block: "billing.py", topic: "orders", group: "billing", output: "invoices", isKafka: true, mayStop: true},
}

func (r recipe) String() string { return strings.TrimSpace(r.page + " " + r.block) }

// source returns the recipe's text as its reader sees it.
func (r recipe) source(t *testing.T) string {
	text, err := os.ReadFile(filepath.Join(harness.Root(), r.page))
	check(t, err)
	if r.block == "" {
		return string(text)
	}
	for _, step := range tutorialStep.FindAllStringSubmatch(string(text), -1) {
		if step[2] == r.block {
			return step[3]
		}
	}
	t.Fatalf("%s has no block %s", r.page, r.block)
	return ""
}

// replaceOnce edits a program, which must have the old text.
func replaceOnce(t *testing.T, source, old, edited string) string {
	t.Helper()
	if !strings.Contains(source, old) {
		t.Fatalf("the program lacks %q:\n%s", old, source)
	}
	return strings.Replace(source, old, edited, 1)
}

// goMain runs a fragment after the guide's own way to connect, and ends as the guide advises.
const goMain = `package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
)

var _ = []any{json.Marshal, errors.New, fmt.Errorf, signal.Notify, syscall.SIGTERM, time.Now}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
%s
	{
%s
	}
	return nil
}
`

var clientArguments = regexp.MustCompile(`(?s)Client(\(.*\))`)

// withLogin makes a program connect as its library's guide shows for a secured cluster.
func withLogin(t *testing.T, source, extension string) string {
	connect := func(page string) string { return recipe{page: page, block: "connect" + extension}.source(t) }
	replaceArguments := func(page string) string {
		return strings.Replace(source, `("http://127.0.0.1:9250")`, clientArguments.FindStringSubmatch(connect(page))[1], 1)
	}
	switch extension {
	case ".py":
		return "from pathlib import Path\n" + replaceArguments(pythonReadme)
	case ".mjs":
		return `import { readFile } from "node:fs/promises";` + "\n" + replaceArguments(typeScriptReadme)
	}
	return fmt.Sprintf(goMain, connect(goGuide), source)
}

// installPythonKafkaClient makes the client of an example available to the project's programs.
func (p *project) installPythonKafkaClient(t *testing.T) {
	examples := filepath.Join(harness.Root(), "examples")
	python := harness.Install(t, "python3 -m pip install --no-compile --target . -r requirements.txt", examples+"/python/requirements.txt")
	p.python += string(os.PathListSeparator) + python
}

// installNodeKafkaClient does the same for JavaScript.
func (p *project) installNodeKafkaClient(t *testing.T) {
	examples := filepath.Join(harness.Root(), "examples")
	// The package's binaries are not in the registry. Dynamic linking builds librdkafka without downloads.
	// The published binaries have zstd, so the broker sends that to this client.
	const build = `
		export npm_config_build_from_source=true npm_config_nodedir="$(node -p 'path.resolve(process.execPath, "../..")')"
		CKJS_LINKING=dynamic CFLAGS=-O0 CXXFLAGS=-O0 npm install --no-audit
		node -p 'require("@confluentinc/kafka-javascript").features' | grep -q zstd || { echo install libzstd-dev; exit 1; }`
	packages := harness.Install(t, build, examples+"/javascript/package.json")
	check(t, os.Symlink(filepath.Join(packages, "node_modules", "@confluentinc"), filepath.Join(p.dir, "node_modules", "@confluentinc")))
}
