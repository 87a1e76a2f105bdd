package interbroker

import (
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// TestThePage checks that docs/internals/interbroker.md lists every path, reason and code of the peer
// protocol. The golden files of test/repo/peercalls pin the JSON fields.
func TestThePage(t *testing.T) {
	b, err := os.ReadFile("../../docs/internals/interbroker.md")
	if err != nil {
		t.Fatal(err)
	}
	page := strings.ReplaceAll(string(b), "\n", " ")
	want := func(what string, names ...string) {
		t.Helper()
		for _, n := range names {
			if !strings.Contains(page, "`"+n+"`") {
				t.Errorf("the page lacks the %s %q", what, n)
			}
		}
	}
	for _, path := range []string{pathUp, pathGoodbye, pathOwnership + "propose", pathOwnership + "copy", pathOwnership + "commit",
		pathOwnership + "fetch-decisions", pathOwnership + "step-down", pathOwnership + "split-start", pathOwnership + "digest"} {
		want("path", strings.TrimPrefix(path, pathPrefix))
	}
	want("path", strings.TrimPrefix(pathCall, pathPrefix)+"<name>", strings.TrimPrefix(pathForward, pathPrefix)+"/<client path>",
		"POST "+pathHello)
	want("reason", reasonCluster, reasonVersion, reasonOrdinal, reasonAdmission, reasonMalformed, reasonTwice, reasonTLS, reasonCrowd, reasonWithdrawn, reasonPath)
	want("header", timeoutHeader, ForwardedHeader)
	want("magic", dataMagic)
	for p := Replication; p <= Streaming; p++ {
		want("purpose", p.String())
	}
	for _, s := range sentinels {
		want("code", s.code)
	}
	for _, o := range []topology.Outcome{topology.OutcomePromised, topology.OutcomeAccepted, topology.OutcomeCopied, topology.OutcomeHigher,
		topology.OutcomeClosed, topology.OutcomeUnknown, topology.OutcomeNotReplica, topology.OutcomeFailed} {
		want("outcome", string(o))
	}
	for _, number := range []string{fmt.Sprintf("at most %d MiB", maxHello>>20), fmt.Sprintf("at most %d KiB", maxDataHello>>10),
		fmt.Sprintf("more than %d connections", maxStrangers), fmt.Sprintf("at most %d gossip connections", maxInbound),
		fmt.Sprintf("at most %d MiB, or %d MiB for ownership", maxCall>>20, maxDecision>>20)} {
		if !strings.Contains(page, number) {
			t.Errorf("the page lacks %q", number)
		}
	}
	example := regexp.MustCompile("`([0-9a-f]{8}) ([0-9a-f]{8}) ([0-9a-f]{2}) ([0-9a-f]+)`").FindStringSubmatch(page)
	if got := hex.EncodeToString(appendFrame(nil, 1, []byte("abc"))); len(example) != 5 || strings.Join(example[1:], "") != got {
		t.Errorf("the example of a frame is %q, it is %s", example, got)
	}
}
