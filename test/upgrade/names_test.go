//go:build cluster

package upgrade

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"
)

// testNames checks that no released command, flag, setting, route, field, metric, chart value or
// Kafka request version has disappeared. Other tests keep the OpenAPI document and the reference
// pages true.
func testNames(t *testing.T, old, current release) {
	kinds := map[string]func(release) []string{
		"command or flag": func(r release) []string { return cachedCommandNames(t, r.binary) },
		"Kafka request":   func(r release) []string { return kafkaVersions(t, r.binary) },
		"chart value":     func(r release) []string { return yamlPaths(t, readFile(t, r.src, "deploy/helm/skein/values.yaml")) },
		"route or field": func(r release) []string {
			name := regexp.MustCompile(`^ paths \S+ (get|put|post|patch|delete)$|^ components schemas \S+ properties \S+$`)
			paths := yamlPaths(t, readFile(t, r.src, "api/openapi.yaml"))
			return slices.DeleteFunc(paths, func(p string) bool { return !name.MatchString(p) })
		},
		"setting": func(r release) []string {
			return regexp.MustCompile(`(?m)^  "[a-z0-9-]+"`).FindAllString(readFile(t, r.src, "deploy/helm/skein/files/settings.json"), -1)
		},
		"metric": func(r release) []string {
			return regexp.MustCompile("`(skein|burrow)_\\w+`").FindAllString(readFile(t, r.src, "docs/reference/metrics.md"), -1)
		},
	}
	for kind, list := range kinds {
		released, have := list(old), list(current)
		if len(released) < 20 {
			t.Errorf("found only %d released names of kind %q", len(released), kind)
		}
		for _, name := range released {
			if slices.Contains(have, name) || slices.Contains(removedNames, name) {
				continue
			}
			if !hasHiddenFlag(current.binary, name) {
				t.Errorf("released %s is gone: %s", kind, name)
			}
		}
	}
}

// hasHiddenFlag reports whether name is a command with a flag that binary accepts. Shell completion
// omits hidden flags.
func hasHiddenFlag(binary, name string) bool {
	return strings.Contains(name, " --") && exec.Command(binary, strings.Fields(name+"=0 --help")...).Run() == nil
}

// removedNames are the last release's names whose removal has an upgrade step in the changelog.
var removedNames = []string{`  "idempotency-keys"`, "serve --idempotency-keys"}

// kafkaVersions lists each version of each request that a broker advertises.
func kafkaVersions(t *testing.T, binary string) (names []string) {
	b := harness.Start(t, harness.Options{Binary: binary, Env: map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}})
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)))
	mustAll(t, err)
	defer cl.Close()
	res, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), cl)
	mustAll(t, err)
	for _, key := range res.ApiKeys {
		for v := key.MinVersion; v <= key.MaxVersion; v++ {
			names = append(names, fmt.Sprintf("%s v%d", kmsg.NameForKey(key.ApiKey), v))
		}
	}
	return names
}

var (
	commandsMu       sync.Mutex
	commandsByBinary = map[string][]string{}
)

// cachedCommandNames lists the commands of each binary once, which takes hundreds of processes.
func cachedCommandNames(t *testing.T, binary string) []string {
	commandsMu.Lock()
	defer commandsMu.Unlock()
	if commandsByBinary[binary] == nil {
		commandsByBinary[binary] = commandNames(t, binary)
	}
	return commandsByBinary[binary]
}

// commandNames lists a command's flags and subcommands, recursively, through shell completion.
func commandNames(t *testing.T, binary string, command ...string) []string {
	prefixes := []string{"-"}
	if strings.Contains(run(t, "", binary, slices.Concat(command, []string{"--help"})...), "[command]") {
		prefixes = append(prefixes, "")
	}
	var names []string
	for _, prefix := range prefixes {
		for line := range strings.Lines(run(t, "", binary, slices.Concat([]string{"__complete"}, command, []string{prefix})...)) {
			name, _, ok := strings.Cut(line, "\t")
			if !ok {
				continue
			}
			sub := slices.Concat(command, []string{name})
			names = append(names, strings.Join(sub, " "))
			if !strings.HasPrefix(name, "-") {
				names = append(names, commandNames(t, binary, sub...)...)
			}
		}
	}
	return names
}

// yamlPaths lists the path of every mapping key, with a space before each element.
func yamlPaths(t *testing.T, text string) []string {
	var root any
	if err := yaml.Unmarshal([]byte(text), &root); err != nil {
		t.Fatal(err)
	}
	var paths []string
	var walk func(path string, node any)
	walk = func(path string, node any) {
		paths = append(paths, path)
		children, _ := node.(map[string]any)
		for key, child := range children {
			walk(fmt.Sprint(path, " ", key), child)
		}
	}
	walk("", root)
	return paths
}
