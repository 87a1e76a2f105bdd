//go:build integration

package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestScriptsLearnWhatAChangeDeletes(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	const (
		counted   = "deletes up to 2 of its 3 records"
		compacted = "Compaction deletes up to 3 records"
	)
	for i, c := range []struct{ before, key, value, change, loss string }{
		{"", "retention-bytes", "10", "none (default) -> 10B", counted},
		{"--retention-bytes 10 --retain-unsettled", "retain-unsettled", "false", "true -> false", counted},
		{"--retention-bytes 10 --retain-unsettled", "retain-unsettled", "default", "true -> default", counted},
		{"--retention-bytes 10 --cleanup-policy none", "cleanup-policy", "default", "none -> delete (default)", counted},
		{"", "cleanup-policy", "compact", "delete (default) -> compact", compacted},
		{"--cleanup-policy compact --compaction-lag 1d", "compaction-lag", "default", "1d -> 0s (default)", compacted},
		{"--cleanup-policy compact --compaction-lag 1d", "delete-retention", "1h", "1d (default) -> 1h", compacted},
		{"--retention-bytes 10 --retain-unsettled", "retention-bytes", "20", "10B -> 20B", ""},
		{"--retention 1y", "retention", "default", "365d -> 7d (default)", ""},
	} {
		// Each case uses one of the commands, which share their plan.
		topic := fmt.Sprint("t", i)
		line := []string{"apply -f -", "topics apply -f -", fmt.Sprintf("topics config %s --%s=%s", topic, c.key, c.value)}[i%3]
		file := fmt.Sprintf("topics: [{name: %s, config: {%s: %s}}]", topic, c.key, c.value)
		mustRun(t, b, "", "topics", "create", topic, "-p", "1")
		for range 3 {
			mustRun(t, b, "v\n", "produce", topic, "-k", "k")
		}
		mustRun(t, b, "", strings.Fields("topics config "+topic+" --yes "+c.before)...)

		preview := mustRun(t, b, file, strings.Fields(line+" --dry-run")...)
		if !strings.Contains(preview, c.change) || !strings.Contains(preview, strings.Replace(c.loss, "deletes", "would delete", 1)) {
			t.Errorf("%s --dry-run with %s printed: %s", line, file, preview)
		}
		r := run(t, b, file, strings.Fields(line)...)
		if c.loss != "" {
			code, want := 0, "keeps "+c.key
			switch {
			case strings.HasPrefix(line, "topics config"):
				code, want = 1, "pass --yes"
			case c.value == "compact":
				code, want = 1, "another cleanup policy"
			}
			if r.code != code || !strings.Contains(r.err, want) {
				t.Errorf("%s with %s, without --yes: %+v", line, file, r)
			}
			r = run(t, b, file, strings.Fields(line+" --yes")...)
		}
		if r.code != 0 || !strings.Contains(r.out+r.err, c.change) || !strings.Contains(r.out+r.err, c.loss) {
			t.Errorf("%s with %s: %+v", line, file, r)
		}
	}
}

// The lower values would delete nothing yet, because the topic is empty and no job is dead.
func TestUnattendedFileKeepsLaterValues(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	const file = `{topics: [{name: t, partitions: 1, config: {retention: 1h, segmentAge: %s}}], queues: [{name: q, topics: t, deadLetterTopic: none}]}`
	mustRun(t, b, fmt.Sprintf(file, "1h"), "apply", "-f", "-", "--wait", "20s")
	mustRun(t, b, "", "topics", "config", "t", "--retention", "30d")
	mustRun(t, b, "", "queues", "config", "q", "--dead-letter-topic", "saved")

	edited := fmt.Sprintf(file, "2h")
	r := run(t, b, edited, "apply", "-f", "-")
	hasWarned := strings.Contains(r.err, "topic t keeps retention 30d") && strings.Contains(r.err, "keeps its dead-letter topic saved")
	if r.code != 0 || r.out != "Topic t changed: segment-age 1h -> 2h.\nQueue q unchanged.\n" || !hasWarned {
		t.Errorf("without --yes: %+v", r)
	}
	if r := run(t, b, edited, "apply", "-f", "-", "--check"); r.code != 3 {
		t.Errorf("the later values are no drift: %+v", r)
	}
	out := mustRun(t, b, edited, "apply", "-f", "-", "--yes")
	if !strings.Contains(out, "retention 30d -> 1h") || !strings.Contains(out, "deadLetterTopic: saved -> none") {
		t.Errorf("with --yes: %s", out)
	}
}

func TestFirstQueueWarnsOfSkippedRecords(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "", "topics", "create", "t", "-p", "1", "--retain-unsettled")
	mustRun(t, b, "v\n", "produce", "t")
	for setting, warns := range map[string]bool{"from: earliest": false, "from: latest": true, "filter: a=b": true} {
		r := run(t, b, "queues: [{name: q, topics: t, "+setting+"}]", "apply", "-f", "-", "--dry-run", "--wait", "20s")
		if r.code != 0 || strings.Contains(r.err, "those that queue q skips (up to") != warns {
			t.Errorf("%s: %+v", setting, r)
		}
	}
}

func TestConfigSurvivesAFailedDryRun(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		isDryRun := r.Method == http.MethodPatch && !isWrite(r)
		if isDryRun {
			nodetest.Reject(w, http.StatusInternalServerError, "broken")
		}
		return isDryRun
	})
	wantRun(t, b, 1, "pass --yes to confirm: Apply, although the dry run", "topics config orders --retention 3h")
	r := run(t, b, "", "topics", "config", "orders", "--retention", "3h", "--yes")
	if r.code != 0 || !strings.Contains(r.err, "-> 3h") || !strings.Contains(r.err, "unknown how many records") {
		t.Errorf("%+v", r)
	}
}

func TestBlankFlagsChangeNothing(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	for _, prefix := range []string{
		"topics config orders --retention=", "topics config orders --retain-unsettled=", "topics config orders --cleanup-policy=",
		"topics config orders --config=retention.ms=", "queues create q --max-rate=",
	} {
		for _, blank := range []string{"", " "} {
			args := strings.Fields(prefix)
			args[len(args)-1] += blank
			if r := run(t, b, "", args...); r.code != 2 {
				t.Errorf("%q: %+v", args, r)
			}
		}
	}
}

func TestDeclaredPartitionsAreAMinimum(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	const format = "topics: [{name: orders, partitions: 2, config: {segmentAge: %dh}}]"
	for i, line := range []string{"apply -f -", "topics apply -f -"} {
		r := run(t, b, fmt.Sprintf(format, i+1), strings.Fields(line)...)
		if r.code != 0 || !strings.Contains(r.out, fmt.Sprintf("-> %dh.", i+1)) || !strings.Contains(r.err, "keeps its 3 partitions") {
			t.Errorf("%s: %+v", line, r)
		}
	}
	for flags, want := range map[string]struct {
		code int
		out  string
	}{
		"--dry-run":      {0, "It has 3 partitions instead of 2."},
		"--check":        {3, "It has 3 partitions instead of 2."},
		"--check --json": {3, `"extraPartitions": 1`},
	} {
		r := run(t, b, fmt.Sprintf(format, 2), strings.Fields("apply -f - "+flags)...)
		if r.code != want.code || !strings.Contains(r.out, want.out) {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}
