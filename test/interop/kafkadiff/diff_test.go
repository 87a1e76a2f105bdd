//go:build kafka

package kafkadiff

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// A suite records the outcomes of its cases on one broker. Suites run concurrently, except as
// takesTurns describes.
type suite struct {
	name    string
	run     func(*target)
	secured bool // needs SASL, ACLs and automatic topic creation
}

var suites = []suite{
	{"cleanup", cleanupCases, false},
	{"acls", aclCases, true},
	{"groups", groupCases, false},
	{"configs", configCases, false},
	{"config-rules", configRuleCases, false},
	{"metadata", metadataCases, false},
	{"describe", describeCases, false},
	{"names", userNameCases, true},
	{"topics", topicCases, false},
	{"assignments", assignmentCases, false},
	{"produce", produceCases, false},
	{"idempotence", idempotenceCases, false},
	{"fetch", fetchCases, false},
	{"sessions", fetchSessionCases, false},
	{"offsets", listOffsetsCases, false},
	{"static", staticCases, false},
	{"consumers", consumerGroupCases, false},
	{"static-consumers", staticConsumerCases, false},
	{"protocol-change", protocolChangeCases, false},
	{"share-members", shareMemberCases, false},
	{"share-sessions", shareSessionCases, false},
	{"share-acks", shareAckCases, false},
	{"share-releases", shareReleaseCases, false},
	{"share-limits", shareLimitCases, false},
	{"share-offsets", shareOffsetCases, false},
	{"share-configs", shareConfigCases, false},
	{"share-acls", shareACLCases, true},
	{"commits", commitCases, false},
	{"txn-init", initProducerCases, false},
	{"txn-add", addToTxnCases, false},
	{"txn-produce", txnProduceCases, false},
	{"txn-read", txnReadCases, false},
	{"txn-end", endTxnCases, false},
	{"txn-sequences", transactionSequenceCases, false},
	{"txn-admin", transactionAdminCases, false},
	{"txn-acls", transactionACLCases, true},
	{"sasl", saslCases, true},
	{"accounts", accountCases, true},
}

func TestAgainstKafka(t *testing.T) {
	harness.Need(t, "java", "mvn")
	intended := readIntended(t)
	brokers := newBrokers(t)
	var total, agreed atomic.Int64
	var wg sync.WaitGroup
	for _, s := range suites {
		// Not t.Parallel: the suites mostly wait, so -parallel should not limit them.
		wg.Go(func() {
			t.Run(s.name, func(t *testing.T) {
				cases, same := compareSuite(t, s, brokers, intended)
				total.Add(int64(cases))
				agreed.Add(int64(same))
			})
		})
	}
	wg.Wait()
	t.Logf("%d of %d cases agree", agreed.Load(), total.Load())
}

// takesTurns reports whether s must wait for the other such suites on its broker. The secured suites
// change the same ACLs. Kafka verifies concurrent transactional writes in one internal request, and
// a write can then get the error code meant for another write's request version.
func (s suite) takesTurns() bool { return s.secured || strings.HasPrefix(s.name, "txn-") }

// turns has a *sync.Mutex for the address of each broker.
var turns sync.Map

func compareSuite(t *testing.T, s suite, brokers *brokers, intended map[string]bool) (cases, agreed int) {
	base := time.Now().Add(-time.Minute).UnixMilli()
	run := func(addr string) (outcomes, error) {
		if s.takesTurns() {
			turn, _ := turns.LoadOrStore(addr, new(sync.Mutex))
			turn.(*sync.Mutex).Lock()
			defer turn.(*sync.Mutex).Unlock()
		}
		return newTarget(addr, s, base).run(s)
	}
	var kafka outcomes
	var kafkaErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		var addr string
		if addr, kafkaErr = brokers.kafka[s.secured](); kafkaErr == nil {
			kafka, kafkaErr = run(addr)
		}
	})
	skein, err := run(brokers.skein[s.secured])
	wg.Wait()
	if err != nil || kafkaErr != nil {
		t.Fatalf("the suite did not finish: Kafka: %v; Skein: %v", kafkaErr, err)
	}

	for _, name := range slices.Sorted(maps.Keys(kafka)) {
		lines, listed := differences(kafka[name], skein[name]), intended[s.name+"/"+name]
		report := s.name + "/" + name + "\n" + strings.Join(lines[:min(len(lines), 8)], "\n")
		switch {
		case len(lines) == 0 && listed:
			t.Errorf("%s/%s agrees with Kafka; remove it from intended.txt", s.name, name)
		case len(lines) == 0:
			agreed++
		case listed:
			t.Log("intended: " + report)
		default:
			t.Error(report)
		}
	}
	for entry := range intended {
		if name, ok := strings.CutPrefix(entry, s.name+"/"); ok && kafka[name] == nil {
			t.Errorf("intended.txt lists %s, which is not a case", entry)
		}
	}
	return len(kafka), agreed
}

func differences(kafka, skein fields) (lines []string) {
	all := maps.Clone(kafka)
	maps.Copy(all, skein)
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if kafka[path] != skein[path] {
			lines = append(lines, fmt.Sprintf("%s: kafka=%.200s skein=%.200s", path, kafka[path], skein[path]))
		}
	}
	return lines
}

// readIntended returns the cases in intended.txt. Each paragraph is a reason, then its cases.
func readIntended(t *testing.T) map[string]bool {
	text, err := os.ReadFile("intended.txt")
	if err != nil {
		t.Fatal(err)
	}
	cases := map[string]bool{}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		if !strings.HasPrefix(paragraph, "# ") {
			t.Fatalf("intended.txt gives no reason for:\n%s", paragraph)
		}
		for line := range strings.SplitSeq(paragraph, "\n") {
			if !strings.HasPrefix(line, "#") {
				cases[line] = true
			}
		}
	}
	return cases
}
