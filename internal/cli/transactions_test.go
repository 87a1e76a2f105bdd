//go:build integration

package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestTransactions(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("orders", 2)
	const odd = "a/b ü\x1b[2J" // Kafka accepts any id
	b.Begin("billing-0", "orders")
	b.Begin(odd, "orders")
	want := func(code int, pattern string, args ...string) {
		t.Helper()
		r := run(t, b, "", append([]string{"transactions"}, args...)...)
		if text := r.out + r.err; r.code != code || !regexp.MustCompile(pattern).MatchString(text) {
			t.Errorf("%q: exit code %d and\n%s\nwant %d and %s", args, r.code, text, code, pattern)
		}
	}
	want(0, `^ID +STATE +AGE +TIMEOUT +PRODUCER +EPOCH\n"a/b ü\\x1b\[2J" +Ongoing .*\nbilling-0 +Ongoing +\S+ +10m +\d+ +0\n$`, "list")
	want(0, `(?s)State +Ongoing\n.*TOPIC +PARTITION\norders +0\n$`, "describe", "billing-0")
	want(0, `"state": "Ongoing"`, "describe", odd, "--json")
	want(1, `unknown transactional id.*\nSee 'broker transactions list --all'`, "describe", "nothing")
	want(1, `(?s)^Transaction billing-0 aborted.\n.*transaction nothing`, "abort", "--yes", "nothing", "billing-0", "billing-0")
	want(1, "no open transaction", "abort", "--yes", "billing-0")
	want(0, "aborted", "abort", "--yes", odd)
	nodetest.Await(t, "the markers", func() bool { return strings.Count(mustRun(t, b, "", "txn", "ls"), "\n") == 1 })
	want(0, `billing-0 +CompleteAbort +- `, "list", "--all")

	for _, id := range []string{"/", ".", "..", "a/b", "%2F", "//"} {
		b.Begin(id, "orders")
		want(0, `^Id +`+regexp.QuoteMeta(id)+`\n`, "describe", id)
		want(0, "aborted", "abort", "--yes", id)
	}
	want(1, "must not be empty", "describe", "")
	want(1, "must not be empty", "abort", "--yes", "")
}
