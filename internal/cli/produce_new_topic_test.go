//go:build integration

package cli

import (
	"strings"
	"testing"
)

func TestRejectedProduceCreatesNoTopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	for _, flags := range []string{"-p 5000", "-p 5000 --idempotency-key k", "-p 0 --expected-offset 3"} {
		r := run(t, b, "v\n", strings.Fields("produce new "+flags)...)
		if topics := mustRun(t, b, "", "topics", "list"); r.code == 0 || strings.Contains(topics, "new ") {
			t.Fatalf("%s: exit code %d: %s%s", flags, r.code, r.err, topics)
		}
	}
	if mustRun(t, b, "v\n", "produce", "new", "-p", "1"); len(b.Stored("new", 1)) != 1 {
		t.Error("the record is not in the partition")
	}
}
