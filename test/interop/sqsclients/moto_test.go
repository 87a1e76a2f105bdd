//go:build ecosystem

package sqsclients

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

const installMoto = `python3 -m pip download --no-deps --no-binary moto moto==5.2.7
	tar xf moto-*.tar.gz --strip-components=1 --no-same-owner`

// TestMoto runs moto's own tests of SQS. Exactly those in testdata/moto_exclusions.txt must fail.
func TestMoto(t *testing.T) {
	python := installPython(t, "requirements.txt", "requirements-ecosystem.txt")
	source := harness.Install(t, installMoto)
	isolate(t, func(t *testing.T) {
		env := map[string]string{"SKEIN_SQS_URL": "http://localhost:5000"} // as some tests expect in queue URLs
		broker := harness.Start(t, harness.Options{Args: []string{"dev"}, Host: "127.0.0.1", Env: env})
		e := openEndpoint(broker.URL(harness.AdminPort, ""))
		cmd := python.command(t, e, "-m", "pytest", "-v", "--tb=short", "--color=no", "-p", "no:cacheprovider",
			"--noconftest", "-p", "moto_account", "tests/test_sqs/test_sqs.py")
		cmd.Dir = source
		cmd.Env = append(cmd.Env, "TEST_SERVER_MODE=true", "TEST_SERVER_MODE_ENDPOINT="+e.url, "MOTO_CALL_RESET_API=false")
		out, err := cmd.CombinedOutput()
		const someTestsFailed = 1
		if cmd.ProcessState.ExitCode() != someTestsFailed {
			t.Fatalf("pytest: %v\n%s", err, out)
		}
		checkMotoResults(t, string(out), readExclusions(t))
		if t.Failed() {
			t.Log(string(out))
		}
	})
}

var motoResult = regexp.MustCompile(`(?m)^tests/\S+?::(.+?) (PASSED|FAILED|ERROR|SKIPPED|XFAIL|XPASS)\b`)

func checkMotoResults(t *testing.T, output string, exclusions map[string]string) {
	counts := map[string]int{}
	for _, match := range motoResult.FindAllStringSubmatch(output, -1) {
		name, result := match[1], match[2]
		category, isExcluded := exclusions[name]
		delete(exclusions, name)
		switch {
		case isExcluded && result == "FAILED":
			counts["excluded: "+category]++
		case isExcluded:
			t.Errorf("%s is excluded, but its result is %s", name, result)
		case result == "PASSED", result == "SKIPPED":
			counts[strings.ToLower(result)]++
		default:
			t.Errorf("%s: %s", name, result)
		}
	}
	for name := range exclusions {
		t.Errorf("%s is excluded, but did not run", name)
	}
	if counts["passed"] == 0 {
		t.Error("no test passed")
	}
	for _, outcome := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%3d %s", counts[outcome], outcome)
	}
}

// readExclusions returns the category of each excluded test. A line "CATEGORY: REASON" applies to the
// indented names below it.
func readExclusions(t *testing.T) map[string]string {
	text, err := os.ReadFile("testdata/moto_exclusions.txt")
	check(t, err)
	exclusions := map[string]string{}
	category := ""
	for line := range strings.Lines(string(text)) {
		content := strings.TrimSpace(line)
		switch {
		case content == "", strings.HasPrefix(content, "#"):
		case strings.HasPrefix(line, " "):
			exclusions[content] = category
		default:
			category, _, _ = strings.Cut(content, ":")
		}
	}
	return exclusions
}
