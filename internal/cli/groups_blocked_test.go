//go:build integration

package cli

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestDescriptionLeadsPastABlockedRecord(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("t", 1)
	b.Add("t", 0, client.Record{Value: []byte("1")}, client.Record{Value: []byte("2")})
	b.Join("stuck", "m", "t")
	if out := mustRun(t, b, "", "groups", "blocked", "stuck"); !strings.Contains(out, "No member") {
		t.Errorf("without a report, got %q", out)
	}
	b.Do("POST /v1/consumer/heartbeat?consumerId=m", `{"blocked":[{"topic":"t","partition":0,"offset":0,"records":2}]}`, nil)
	batch := mustRun(t, b, "", "groups", "blocked", "stuck")
	if !strings.Contains(batch, "--offset OFFSET --dead-letter") {
		t.Errorf("the first record of a batch is blamed:\n%s", batch)
	}
	_, find, _ := strings.Cut(batch, "To find it  broker ")
	find, _, _ = strings.Cut(find, "\n")
	if records := mustRun(t, b, "", strings.Fields(find)...); strings.Count(records, `"offset"`) != 2 {
		t.Errorf("%s printed %s", find, records)
	}
	b.Do("POST /v1/consumer/heartbeat?consumerId=m", `{"blocked":[{"topic":"t","partition":0,"offset":0,"attempts":7,"error":"bad\u001b[2J","location":"app.py:12"}]}`, nil)

	var out string
	for _, command := range []string{"lag", "blocked", "describe"} {
		nodetest.Await(t, "groups "+command+" shows the record", func() bool {
			out = strings.Join(strings.Fields(run(t, b, "", "groups", command, "stuck").out), " ")
			return strings.Contains(out, `Blocked t/0 at offset 0 Error "bad\x1b[2J" At app.py:12 Attempts 7 in`)
		})
	}
	later := []string{"groups", "skip", "stuck", "--topic", "t", "--partition", "0", "--offset", "1"}
	if r := run(t, b, "", later...); r.code == 0 || !strings.Contains(r.err, "blocked at offset 0, not 1") {
		t.Errorf("a skip of a later record returned %v", r.err)
	}
	_, suggestion, _ := strings.Cut(out, "To give up broker ")
	mustRun(t, b, "", strings.Fields(suggestion)...)
	if again := run(t, b, "", strings.Fields(suggestion)...); again.code == 0 || !strings.Contains(again.err, "already passed") {
		t.Errorf("the repeated command returned %v", again.err)
	}
	if got := b.Committed("stuck", "t", 0); got != 1 {
		t.Errorf("the committed offset is %d, want 1", got)
	}
	nodetest.Await(t, "the dead letter is listed", func() bool {
		return strings.Contains(run(t, b, "", "groups", "dlq", "stuck", "--json").out, `"deliveries": 7`)
	})
	for _, command := range []string{"lag", "blocked", "describe"} {
		nodetest.Await(t, "groups "+command+" shows that the record was passed", func() bool {
			out = run(t, b, "", "groups", command, "stuck").out
			return strings.Contains(out, "restart the member") && !strings.Contains(out, "To give up")
		})
	}
	mustRun(t, b, "", append(later, "--force", "--yes")...)
}
