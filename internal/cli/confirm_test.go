//go:build integration

package cli

import (
	"net/url"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// startWithUnfinishedWork returns a broker whose topic "a" has three records, which the queue "q" and
// the group "g" have not finished. The queue also reads the empty topic "b".
func startWithUnfinishedWork(t *testing.T) *nodetest.Proxy {
	b := startBroker(t)
	b.Create("a", 1)
	b.Create("b", 1)
	for range 3 { // in separate batches, since retention by size keeps the last
		mustRun(t, b, "1\n", "produce", "a")
	}
	wantRun(t, b, 0, "", "queues create q -t a -t b")
	wantRun(t, b, 0, "", "groups seek g -t a --to earliest")
	wantRun(t, b, 0, "", "schedules set s --topic b --every 1d --value 1")
	return b
}

func TestNothingIsDroppedWithoutATerminalOrYes(t *testing.T) {
	t.Parallel()
	b := startWithUnfinishedWork(t)
	for line, question := range map[string]string{
		"topics delete a": `Delete a (3 records; 3 unfinished records of group "g"; 3 unfinished jobs of queue "q")`,
		"topics delete b": `the target of schedule "s"`,
		"topics config a --retention-bytes 10 --retain-unsettled=false": "of its 3 records",
		"queues delete q":                            "Delete q (3 unfinished jobs)",
		"queues config q --topic b":                  "This drops 3 unfinished jobs. Remove a",
		"queues seek q -t a --to latest":             "drops up to 3 unfinished jobs",
		"groups seek q -t a --to latest":             "drops up to 3 unfinished jobs",
		"queues purge q":                             "This cancels 3 jobs",
		"jobs cancel q a:0:0 a:0:1":                  "Cancel 2 jobs",
		"groups seek g -t a --to 2":                  "skips up to 2 unfinished records",
		"groups delete g":                            "Delete g (3 unfinished records)",
		"groups delete g --topic a":                  "Delete g (3 unfinished records)",
		"groups skip g -t a -p 0 --offset 0 --force": "never processes 1 record",
		"schedules delete s":                         "Delete s and stop",
		"schemas delete x --permanent":               "permanently",
		"transactions abort x":                       "an unknown number",
		"backups adopt":                              "loses the store",
	} {
		r := run(t, b, "", strings.Fields(line)...)
		if r.code != 1 || !strings.Contains(r.err, "pass --yes") || !strings.Contains(r.err, question) {
			t.Errorf("%s: %+v, want the question %q", line, r, question)
		}
	}
	if records, committed := b.Count("a"), b.Committed("g", "a", 0); records != 3 || committed != 0 {
		t.Errorf("%d records and committed offset %d, want 3 and 0", records, committed)
	}
	wantRun(t, b, 0, "", "schedules describe s")
	wantRun(t, b, 0, "Canceled 3 jobs", "queues purge q --yes")
}

func TestUsersDeleteAsksFirst(t *testing.T) {
	a := newApplyTest(t)
	for _, name := range []string{"shop", "other"} {
		a.run("admin", 0, "users create "+name)
		a.run("admin", 0, "tokens create "+name)
		a.run("admin", 0, "acls add "+name+" --producer --topic orders")
	}
	a.run("admin", 0, "quotas set shop --connections 5")
	wantShop := func(listed bool) {
		t.Helper()
		for _, kind := range []string{"users", "tokens", "acls", "quotas"} {
			if list := a.run("admin", 0, kind+" list"); strings.Contains(list, "shop") != listed {
				t.Errorf("%s list, want shop listed: %v\n%s", kind, listed, list)
			}
		}
	}

	question := a.run("admin", 1, "users delete shop")
	a.wantText(question, "pass --yes")
	a.wantText(question, "Delete shop (1 token, 2 ACLs) and any quota?")
	wantShop(true)

	a.wantText(a.run("admin", 0, "users delete shop --yes"), "Deleted user shop.")
	wantShop(false)
	a.wantText(a.run("admin", 1, "users delete shop --yes"), "not found")
	a.wantText(a.run("admin", 1, "users delete shop"), "not found")
}

func TestCommandsThatDropNothingDoNotAsk(t *testing.T) {
	t.Parallel()
	b := startWithUnfinishedWork(t)
	for _, line := range []string{
		"topics delete missing --if-exists",
		"topics config b --retention 1s",
		"queues seek q -t b --to latest",
		"queues seek q -t a --to earliest",
		"queues seek q -t a --to 1h",
		"queues purge q --topic b",
		"queues config q --topic a",
		"groups seek new -t a --to latest",
		"groups seek new -t a --to 1",
		"groups seek g -t a --to 1h",
	} {
		wantRun(t, b, 0, "", line)
	}
}

func TestNewDeadLetterTopicNamesTheOpenLetters(t *testing.T) {
	t.Parallel()
	b := startWithUnfinishedWork(t)
	var leased []struct{ Receipt string }
	b.Do("POST /v1/queues/q/receive?topic=a&wait=10s", "", &leased)
	b.Do("POST /v1/queues/q/nack?dead=true&reason=bad-image&receipt="+url.QueryEscape(leased[0].Receipt), "", nil)
	nodetest.Await(t, "the dead letter", func() bool {
		return strings.Contains(mustRun(t, b, "", "queues", "dead", "list", "q"), "bad-image")
	})
	wantRun(t, b, 1, "the queue reads that topic", "queues config q --dead-letter-topic a")
	for _, line := range []string{"apply -f - --dry-run", "queues config q --dead-letter-topic other"} {
		r := run(t, b, "queues: [{name: q, deadLetterTopic: other}]", strings.Fields(line)...)
		if r.code != 0 || !strings.Contains(r.err, "leaves 1 open dead letter in dlq.q") {
			t.Errorf("%s: %+v", line, r)
		}
	}
	wantRun(t, b, 0, "bad-image", "queues dead list q --dead-letter-topic dlq.q")
}
