package arch

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/skeinmq/skein"

// layers gives each package its height. An import goes strictly down, so two packages of one height never import each
// other: siblings meet only in internal/node.
var layers = [][]string{
	{"internal/base/memory", "internal/base/metric", "internal/base/units", "internal/base/wait", "internal/base/stopwatch", "internal/base/crc32c", "internal/base/binread", "internal/base/pattern", "internal/base/requestjson", "internal/base/spelling", "internal/metadata/schema"},
	{"internal/core/token", "internal/base/certs", "internal/base/fair", "internal/base/logqueue", "client"},
	{"internal/archive/objectstore", "internal/base/spool", "internal/core/topology"},
	{"internal/interbroker/call", "internal/core/recordbatch", "internal/core/placement", "internal/ownership/history", "internal/ownership/pages", "internal/replication/wire", "internal/replication/statelog/journal"},
	{"internal/core/search", "internal/core", "internal/queues/history", "internal/queues/perkey", "internal/queues/ratelimit"},
	{"internal/core/access", "internal/core/preview", "internal/schedules/timing", "internal/core/manifest", "internal/metadata/registry/subjects", "internal/links/report", "internal/links/cutover"},
	{"internal/data/span", "internal/data/vfs"},
	{"internal/base/ageclock", "internal/data/diskspace", "internal/data/index", "internal/data/journal", "internal/data/timeindex"},
	{"internal/data/checkpoint", "internal/data/segment"},
	{"internal/data/spill"},
	{"api", "internal/conf", "internal/data", "internal/discovery", "internal/transport/httpd", "internal/lag", "internal/localdb", "internal/core/recordjson", "internal/metadata/upkeep"},
	{"internal/archive/claim", "internal/metadata/registry/remote", "internal/metadata/registry/schemacache", "internal/metadata/schema/serde", "internal/lag/kafka", "internal/apiclient", "internal/data/anycopy", "internal/data/committed", "internal/metadata/margins"},
	{"internal/archive", "internal/cli/command", "internal/cli/demo", "internal/producing/importing", "internal/links/source", "internal/links/standby", "internal/consuming/kafkagroups/consumergroup"},
	{"internal/cli/yamlfile", "internal/archive/backup/cut", "internal/archive/restore/receiver", "internal/consuming/assign", "internal/queues/catalog", "internal/queues/dispatch", "internal/queues/ledger", "internal/queues/sharegroups", "internal/consuming/fetch", "internal/consuming/offsets", "internal/consuming/kafkagroups/groupmachine", "internal/transactions/txnmachine", "internal/transactions/outbox/redo", "internal/transactions/txnlog/txnstate", "internal/replication/statelog", "internal/transport/codec", "internal/transport/sse", "internal/transport/sqs/sigv4"},
	{"internal/producing/dedup", "internal/schedules/timetable", "internal/archive/restore", "internal/transactions/txnlog", "internal/transport/ingest", "internal/transport/guard"},
	{"internal/consuming/clusterview", "internal/consuming/deliveries", "internal/core/deadletter"},
	{"internal/consuming/read", "internal/consuming/groupstate", "internal/consuming/keyorder"},
	{"internal/consuming/blocked", "internal/consuming/groupadmin", "internal/queues/dlq", "internal/consuming/redelivery"},
	{"internal/consuming/members"},
	{"internal/consuming/leader"},
	{"internal/consuming/proxy"},
	{"internal/metadata/admin", "internal/metadata/growth", "internal/metadata/clusterretention", "internal/archive/backup", "internal/links", "internal/auth", "internal/consuming/kafkagroups", "internal/queues", "internal/transactions", "internal/auth/oidc", "internal/transactions/outbox", "internal/transport/producehttp", "internal/transport/polar", "internal/transport/kafka", "internal/transport/consumehttp", "internal/transport/adminhttp", "internal/transport/queuehttp", "internal/schedules", "internal/transport/schedulehttp", "internal/transport/sqs", "internal/metadata/registry", "internal/transport/registryhttp", "internal/transport/console", "internal/lag/native", "internal/lag/notify", "internal/transport/laghttp", "internal/replication/compaction", "internal/replication/scrub", "internal/consuming", "internal/health", "internal/interbroker", "internal/ownership", "internal/producing", "internal/replication", "internal/metadata/topics", "internal/discovery/kube", "internal/lag/zookeeper"},
	{"internal/cli/accounts", "internal/cli/backups", "internal/cli/bench", "internal/cli/cluster", "internal/cli/groups", "internal/cli/jobs", "internal/cli/queues", "internal/cli/records", "internal/cli/schedules", "internal/cli/schemas", "internal/cli/topics", "internal/cli/transactions"},
	{"internal/views/groups", "internal/queues/push", "internal/views/reads", "internal/views/logview", "internal/views/retention", "internal/views/diskpressure", "internal/node/lifecycle", "internal/views/lagview"},
	{"internal/cli/apply", "internal/cli/link", "internal/views/archiveview"},
	{"internal/cli", "internal/monitor", "internal/node"},
	{"cmd/broker", "examples/go/http", "examples/go/kafka"},
}

// twins stand in for the real thing in tests, so only tests import them.
var twins = []string{"internal/consuming/consumingtest", "internal/data/memfs", "internal/archive/objectstore/storetest", "internal/base/certs/certstest", "internal/producing/fixture", "internal/producing/producingtest", "internal/node/nodetest", "internal/metadata/upkeep/upkeeptest", "internal/transport/codec/codectest", "internal/transport/sqs/sqstest", "internal/base/integration", "internal/base/seeds", "internal/base/testgc", "internal/base/testport", "internal/base/memnet"}

// pkg is what `go list -json` tells of a package.
type pkg struct {
	ImportPath   string
	Doc          string
	Standard     bool
	Imports      []string
	TestImports  []string
	XTestImports []string
	Module       *struct{ Path string }
}

func (p pkg) allImports() []string { return slices.Concat(p.Imports, p.TestImports, p.XTestImports) }

var listed sync.Map // the results of list, by arguments

// list asks the go command, with the build tags of all tests so that no file is left out.
func list(t *testing.T, args ...string) []pkg {
	t.Helper()
	key := strings.Join(args, " ")
	if pkgs, ok := listed.Load(key); ok {
		return pkgs.([]pkg)
	}
	cmd := exec.Command("go", append([]string{"list", "-e", "-json=ImportPath,Doc,Standard,Imports,TestImports,XTestImports,Module", "-tags=integration,console,faults,cluster,kafka,zookeeper"}, args...)...)
	cmd.Dir = filepath.Join("..", "..", "..")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list %s: %v", args, err)
	}
	var pkgs []pkg
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			listed.Store(key, pkgs)
			return pkgs
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
}

// within names the imports that lie in this module, relative to it, sorted.
func within(imports []string) []string {
	var in []string
	for _, i := range imports {
		if rel, ok := strings.CutPrefix(i, module+"/"); ok {
			in = append(in, rel)
		}
	}
	slices.Sort(in)
	return slices.Compact(in)
}

// ARCHITECTURE.md has a row for each folder of internal/, and package comments hold the rest.
func TestPackagesAreDocumented(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "ARCHITECTURE.md"))
	if err != nil {
		t.Fatal(err)
	}
	var rows, folders []string
	for line := range strings.Lines(string(page)) {
		if cell, ok := strings.CutPrefix(line, "| `internal/"); ok {
			name, _, _ := strings.Cut(cell, "`")
			rows = append(rows, name)
		}
	}
	for _, p := range list(t, "./internal/...") {
		folder, _, _ := strings.Cut(strings.TrimPrefix(p.ImportPath, module+"/internal/"), "/")
		folders = append(folders, folder)
		if p.Doc == "" {
			t.Errorf("%s has no package comment", p.ImportPath)
		}
	}
	if folders = slices.Compact(folders); !slices.Equal(rows, folders) {
		t.Errorf("ARCHITECTURE.md lists %v, and internal/ has %v", rows, folders)
	}
}

func TestImportsPointDown(t *testing.T) {
	height := map[string]int{}
	for h, names := range layers {
		for _, name := range names {
			height[name] = h
		}
	}
	for _, p := range list(t, "./...") {
		from := strings.TrimPrefix(p.ImportPath, module+"/")
		if strings.HasPrefix(from, "test/") || slices.Contains(twins, from) {
			continue
		}
		h, ok := height[from]
		if !ok {
			t.Errorf("%s has no height in the table of layers", from)
			continue
		}
		for _, to := range within(p.Imports) {
			if th, ok := height[to]; !ok || th >= h {
				t.Errorf("%s imports %s, which is not below it", from, to)
			}
		}
	}
}

func TestNothingImportsTest(t *testing.T) {
	for _, p := range list(t, "./...") {
		if strings.HasPrefix(p.ImportPath, module+"/test/") {
			continue // tests of several packages may share the harness
		}
		for _, to := range within(p.allImports()) {
			if strings.HasPrefix(to, "test/") {
				t.Errorf("%s imports %s", p.ImportPath, to)
			}
		}
	}
}

// TestTokenNeedsOnlyTheStandardLibrary: the bottom of the picture stays light, so tools of others can use it.
func TestTokenNeedsOnlyTheStandardLibrary(t *testing.T) {
	for _, p := range list(t, "-deps", "./internal/core/token") {
		if !p.Standard && !strings.HasPrefix(p.ImportPath, module) {
			t.Errorf("internal/core/token needs %s", p.ImportPath)
		}
	}
}

// TestTheClientIsLight: programs that use it link the standard library and a codec, and nothing of the broker.
func TestTheClientIsLight(t *testing.T) {
	for _, p := range list(t, "-deps", "./client") {
		if p.Standard || p.ImportPath == module+"/client" || p.Module != nil && p.Module.Path == "github.com/klauspost/compress" {
			continue
		}
		t.Errorf("client needs %s", p.ImportPath)
	}
}

// "go mod tidy" in an application follows the client's tests too, and downloads what they import.
func TestTheClientsTestsAreLight(t *testing.T) {
	allowed := []string{module, "github.com/klauspost/compress", "go.uber.org/goleak"}
	for _, p := range list(t, "-deps", "-test", "./client") {
		if p.Module != nil && !slices.Contains(allowed, p.Module.Path) {
			t.Fatalf("the client's tests need %s; tests with a broker belong in test/features/client/inprocess", p.Module.Path)
		}
	}
}

// TestTestOnlyModulesStayOutOfTheBroker: what docs/internals/dependencies.md lists for tests is not linked in.
func TestTestOnlyModulesStayOutOfTheBroker(t *testing.T) {
	inBroker, inTests := documentedModules(t)
	for _, p := range list(t, "-deps", "./cmd/broker") {
		if p.Module != nil && slices.Contains(inTests, p.Module.Path) && !slices.Contains(inBroker, p.Module.Path) {
			t.Errorf("the broker links %s of %s, which docs/internals/dependencies.md lists for tests only", p.ImportPath, p.Module.Path)
		}
	}
}

func TestEachDirectDependencyIsDocumented(t *testing.T) {
	inBroker, inTests := documentedModules(t)
	documented := slices.Concat(inBroker, inTests)

	moduleOf := map[string]string{}
	for _, p := range list(t, "-deps", "-test", "./...") {
		if p.Module != nil {
			moduleOf[p.ImportPath] = p.Module.Path
		}
	}
	direct := map[string]bool{"honnef.co/go/tools": true} // a tool, which nothing imports
	for _, p := range list(t, "./...") {
		for _, i := range p.allImports() {
			if m := moduleOf[i]; m != "" && m != module {
				direct[m] = true
			}
		}
	}
	for m := range direct {
		if !slices.Contains(documented, m) {
			t.Errorf("%s is a direct dependency without a line in docs/internals/dependencies.md", m)
		}
	}
	for _, m := range documented {
		if !direct[m] {
			t.Errorf("docs/internals/dependencies.md has a line for %s, which nothing imports", m)
		}
	}
}

// documentedModules reads the two tables of docs/internals/dependencies.md.
func documentedModules(t *testing.T) (inBroker, inTests []string) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "internals", "dependencies.md"))
	if err != nil {
		t.Fatal(err)
	}
	broker, tests, ok := strings.Cut(string(page), "## In tests and tools only")
	if !ok {
		t.Fatal("docs/internals/dependencies.md has no section for tests")
	}
	rows := func(part string) (modules []string) {
		for line := range strings.Lines(part) {
			if cell, ok := strings.CutPrefix(line, "| `"); ok {
				name, _, _ := strings.Cut(cell, "`")
				modules = append(modules, name)
			}
		}
		return modules
	}
	return rows(broker), rows(tests)
}
