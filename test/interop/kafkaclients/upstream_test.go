//go:build kafka

package kafkaclients

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const upstreamTimeout = 20 * time.Minute // enough for the soak's record count

// upstream lists, with reasons, the tests of a client's own suite that need not pass.
type upstream struct {
	skipped map[string]string // run, but skip themselves
}

var franzGo = upstream{
	skipped: map[string]string{
		"TestIssueProduceBrokerTooOldFailsRecords": "Produce v2 is advertised, for librdkafka",
		"TestOAuthAuth": "needs a broker that accepts unsigned tokens",
	},
}

var kafkaPython = upstream{
	skipped: map[string]string{"test_kafka_consumer_offsets_for_time_old": "needs Kafka older than 0.10.1"},
}

// checkResults requires that every test passed or is listed. The pattern has the groups name and result.
func (u upstream) checkResults(t *testing.T, output, pattern string) {
	t.Helper()
	line, passed := regexp.MustCompile(pattern), 0
	results := line.FindAllStringSubmatch(output, -1)
	for _, m := range results {
		if name := m[line.SubexpIndex("name")]; m[line.SubexpIndex("result")] == "PASS" {
			passed++
		} else if u.skipped[name] == "" {
			t.Errorf("%s did not pass, and is not listed", name)
		}
	}
	if passed == 0 {
		t.Errorf("no test passed:\n%s", output)
	}
	t.Logf("%d passed, %d skipped", passed, len(results)-passed)
}

// testFranzGo runs those tests of the franz-go version in go.mod that need a broker.
func (s *suite) testFranzGo(t *testing.T) {
	module := strings.TrimSpace(output(t, command(t, installTimeout, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/twmb/franz-go")))
	// A consumer of TestGroupETL allows a rebalance before its last commit, and then gives up partitions
	// without committing. If the rebalance wins, the commit is stale. The copy commits first.
	//
	// TestShareGroupETL expects every record, but its short-lived consumers can release one about ten
	// times. The copy raises the delivery limit from 5, at which a broker must drop that record.
	source := harness.Install(t, `cp -R '`+module+`'/. .
		chmod -R u+w .
		sed -i -e '/^\t\tcl.AllowRebalance()$/d' -e 's/^\t\tfor range 4 {$/cl.AllowRebalance(); &/' pkg/kgo/group_test.go
		grep -q '^cl.AllowRebalance' pkg/kgo/group_test.go
		sed -i 's/^\t\t\t"share.record.lock.duration.ms", "15000",$/& "share.delivery.count.limit", "25",/' pkg/kgo/share_test.go
		grep -q '"15000", "share.delivery.count.limit"' pkg/kgo/share_test.go`)
	dir := filepath.Join(source, "pkg", "kgo")
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	check(t, err)
	var (
		testFunc   = regexp.MustCompile(`(?ms)^func (Test\w+)\(.*?^}`)
		usesBroker = regexp.MustCompile(`tmpTopic|newTestClient|testClientOpts|getSeedBrokers|adm\(\)|(scram|oauth)Seeds`)
		tests      []string
	)
	for _, file := range files {
		source, err := os.ReadFile(file)
		check(t, err)
		for _, m := range testFunc.FindAllStringSubmatch(string(source), -1) {
			if usesBroker.MatchString(m[0]) {
				tests = append(tests, m[1])
			}
		}
	}

	cmd := command(t, installTimeout+upstreamTimeout, "go", "test", "-vet=off", "-count=1", "-v", "-parallel=16",
		"-timeout", upstreamTimeout.String(), "-run", "^("+strings.Join(tests, "|")+")$")
	cmd.Dir = dir
	cmd.Env = append(cmd.Env, "KGO_SEEDS="+s.addr, "KGO_LOG_LEVEL=none",
		"KGO_TEST_SCRAM_SEEDS="+s.securedAddr, "KGO_TEST_SCRAM=admin:"+s.security.AdminPassword)
	if os.Getenv("SKEIN_SOAK") != "1" {
		cmd.Env = append(cmd.Env, "KGO_TEST_RECORDS=5000") // the default is 500,000
	}
	franzGo.checkResults(t, output(t, cmd), `--- (?P<result>[A-Z]+): (?P<name>\S+)`)
}

func (s *suite) testKafkaPython(t *testing.T) {
	// If subscribe is called while a Metadata request is in flight, the client does not ask for the new
	// topic until metadata_max_age_ms has passed. The fixture's consumers therefore refresh every second.
	source := harness.Install(t, `python3 -m pip download --no-deps --no-binary kafka-python kafka-python==3.0.13
		tar xf *.tar.gz --strip-components=1
		sed -i "s/'heartbeat_interval_ms': 500,/& 'metadata_max_age_ms': 1000,/" test/integration/conftest.py
		grep -q "'metadata_max_age_ms': 1000" test/integration/conftest.py
		mv service.py test
		touch test/__init__.py`, "testdata/service.py")
	cmd := command(t, upstreamTimeout, python(t, "-m", "pytest", "-v", "--log-level=WARNING",
		"test/integration/test_producer_integration.py", "test/integration/test_consumer_integration.py")...)
	cmd.Dir = source
	// One test requires KAFKA_VERSION to be the release that the client infers from ApiVersions.
	cmd.Env = append(cmd.Env, "KAFKA_URI=kafka://"+s.addr, "KAFKA_VERSION=4.2", "KAFKA_ROOT=.")
	kafkaPython.checkResults(t, output(t, cmd), `::(?P<name>\S+) (?P<result>[A-Z]{4})`)
}
