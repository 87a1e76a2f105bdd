//go:build integration

package cli

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestSlipsChangeNothing(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b, dir := stocked(t), t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	files := strings.NewReplacer(
		"LINES", file("lines.txt", "one\n"), "DIR", dir,
		"NEW", file("new.yaml", "topics: [{name: fresh}]"),
		"AGAIN", file("again.yaml", "topics: [{name: fresh, partitions: 2}]"),
		"REHASH", file("rehash.yaml", "topics: [{name: wide, config: {partitioner: crc32}}]"),
		"TINY", file("tiny.yaml", "topics: [{name: tiny, config: {segmentBytes: 1}}]"),
	)
	mustRun(t, b, "", "topics", "create", "wide", "--partitions", "12")
	mustRun(t, b, "", "groups", "seek", "billing", "--topic", "orders", "--to", "1")
	state := func() string {
		topics := regexp.MustCompile(`"recordsPerSecond": ?[\d.]+`).ReplaceAllString(mustRun(t, b, "", "topics", "list", "--json"), "") // it decays
		return topics + mustRun(t, b, "", "consume", "orders") + mustRun(t, b, "", "groups", "list") +
			mustRun(t, b, "", "groups", "config", "billing")
	}
	before := state()

	for line, want := range map[string]string{
		"topics config orders --retention-bytes 10 GB":               "write --retention-bytes=10GB",
		"topics config orders --retention-bytes 10 gigabytes":        `"gigabytes" reads like part of the value`,
		"topics create b --retention-bytes 10 GB":                    "write --retention-bytes=10GB",
		"topics create b --retention-bytes=10 G":                     "write --retention-bytes=10G",
		"topics create --retention-bytes 10 GiB":                     "write --retention-bytes=10GiB",
		"topics create b --retention-bytes 10 000 000":               "write --retention-bytes=10000000,",
		"topics create b --retention 1d 12h":                         "write --retention=1d12h",
		"topics create b -p 1 024":                                   "write --partitions=1024",
		"topics create b --cleanup-policy compact delete":            "write --cleanup-policy=compact,delete",
		"topics create b --cleanup-policy compact, delete":           "write --cleanup-policy=compact,delete",
		"topics create b partitions 12":                              "write --partitions=12",
		"topics create partitions 12 b":                              "write --partitions=12",
		"topics create b p 12":                                       "write --partitions=12",
		"topics create b cleanup-policy compact":                     "write --cleanup-policy=compact",
		"topics create b context prod":                               "write --context=prod",
		"topics delete orders if-exists true --if-exists":            "write --if-exists=true",
		"consume orders group billing":                               "write --group=billing",
		"topics create b --json true":                                "write --json=true",
		"quotas set shop --produce-rate 10 MB/s":                     "write --produce-rate=10MB/s",
		"topics config orders --retention 30d retention.ms=1000":     "retention.ms=1000",
		"topics config orders typo --retention 30d":                  "nothing was changed",
		"topics config orders wide --partitions 6":                   "partitions cannot be removed",
		"topics config orders --retention 30d --retention 1s":        `--retention: given twice, as "30d" and "1s"`,
		"topics config orders --retention 1s --dry-run --dry-run=no": "given twice",
		"topics create b wide --partitions 2":                        "exists with 12 partitions",
		"topics delete orders typo":                                  "nothing was changed",
		"topics delete orders __topics":                              "nothing was changed",
		"topics delete orders --broker=":                             "--broker must not be empty",
		"topics apply -f NEW -f AGAIN":                               "topic fresh is defined twice, first at",
		"topics apply -f NEW -f REHASH":                              "cannot be changed",
		"topics apply -f NEW -f TINY":                                "segmentBytes",
		"topics apply -f NEW -f DIR/missing.yaml":                    "missing.yaml",
		"groups delete billing typo":                                 "nothing was changed",
		"groups seek billing -t orders -t typo --to latest":          "nothing was changed",
		"groups seek billing -t orders --to latest -p 0 -p 1":        "given twice",
		"groups config billing --retry-delay 9s --max-deliveries=":   "--max-deliveries must not be empty",
		"produce orders LINES DIR/missing.txt":                       "missing.txt",
		"produce orders LINES DIR":                                   "is a directory",
		"produce orders LINES -k a -k b":                             "given twice",
		"consume orders -g billing -g other":                         "given twice",
		"consume orders -g billing --format yaml":                    "has no placeholder",
		"consume orders -g billing --format {{.Value}}":              "has no placeholder",
		"consume orders -g billing --format %v{hex}":                 "%v{hex}",
		"consume orders --from 1h --offset 2":                        "mutually exclusive",
	} {
		args := strings.Fields(line)
		for i := range args {
			args[i] = files.Replace(args[i])
		}
		if r := run(t, b, "", args...); r.code == 0 || !strings.Contains(r.err, want) {
			t.Errorf("%s: exit code %d, want an error with %q:\n%s", line, r.code, want, r.err)
		}
		if after := state(); after != before {
			t.Fatalf("%s changed the cluster:\n%s\nwas:\n%s", line, after, before)
		}
	}
}

func TestCommandLinesThatAreNoSlips(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := stocked(t)
	for _, line := range []string{
		"topics create --retention-bytes 1048576 t",
		"topics create GB --retention-bytes 1048576",
		"topics create --retention-bytes 1048576 -- MB",
		"topics create --partitions 3 2024",
		"topics create twice --retention 1d --retention 1d",
		"topics delete GB GB --yes",
		"topics create user order",
		"topics create xml json yaml partitions",
		"topics create -- c retention 12",
		`consume orders --format %k{%v}`,
		`consume orders --format .\n`,
	} {
		mustRun(t, b, "", strings.Fields(line)...)
	}
	if got, want := mustRun(t, b, "", "consume", "orders", "--format", "json"), mustRun(t, b, "", "consume", "orders", "--json"); got != want {
		t.Errorf("--format json printed %q, want %q", got, want)
	}
	path := filepath.Join(t.TempDir(), "a.yaml")
	if err := os.WriteFile(path, []byte("topics: [{name: a}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := mustRun(t, b, "topics: [{name: b}]", "topics", "apply", "-f", path, "-f", "-"); got != "Topic a created.\nTopic b created.\n" {
		t.Errorf("apply with two files printed %q", got)
	}
}

func TestTopicsThatExceedThePartitionLimitTogether(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--max-partitions=50").Proxy()
	for _, line := range []string{"topics create a b -p 30", "topics apply -f -"} {
		r := run(t, b, "topics: [{name: a, partitions: 30}, {name: b, partitions: 30}]", strings.Fields(line)...)
		if r.code != 1 || !strings.Contains(r.err, "60 partitions together") || strings.Count(mustRun(t, b, "", "topics", "list"), "\n") > 1 {
			t.Errorf("%s: exit code %d:\n%s%s", line, r.code, r.out, r.err)
		}
	}
}

func TestNoTopicIsCreatedAfterARejectionWithoutAReason(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--max-partitions=50").Proxy()
	b.Upstream.(*httputil.ReverseProxy).ModifyResponse = func(r *http.Response) error {
		r.Header.Del("Skein-Reason")
		return nil
	}
	r := run(t, b, "", "topics", "create", "a", "b", "-p", "30")
	if r.code != 1 || !strings.Contains(r.err, "cannot confirm") || strings.Count(mustRun(t, b, "", "topics", "list"), "\n") > 1 {
		t.Errorf("exit code %d:\n%s%s", r.code, r.out, r.err)
	}
}

func TestDryRunCountsWhatRetentionDeletes(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "", "topics", "create", "pay", "--partitions", "1", "--segment-bytes", "400KiB")
	const total = 600
	random, lines := rand.NewChaCha8([32]byte{}), ""
	for range total {
		value := make([]byte, 750) // 1,000 bytes of text, which compress to no less than this
		_, _ = random.Read(value)
		lines += base64.StdEncoding.EncodeToString(value) + "\n"
	}
	mustRun(t, b, lines, "produce", "pay", "--compression", "none", "--retry-for", "0s", "--batch", "10")
	count := func(flags ...string) int64 {
		var plan []struct{ RecordsToDelete *int64 }
		out := mustRun(t, b, "", append([]string{"topics", "config", "pay", "--dry-run", "--json"}, flags...)...)
		if err := json.Unmarshal([]byte(out), &plan); err != nil || len(plan) != 1 || plan[0].RecordsToDelete == nil {
			t.Fatalf("%v: %s (%v)", flags, out, err)
		}
		return *plan[0].RecordsToDelete
	}
	stored := func() int64 {
		return int64(strings.Count(mustRun(t, b, "", "consume", "pay", "--format", `%o\n`), "\n"))
	}

	if n := count("--retention-bytes", "1GiB", "--retention", "1d"); n != 0 {
		t.Errorf("limits far above the topic would delete %d records", n)
	}
	for count("--retention", "1ms") != total { // the last batch is about to expire
		time.Sleep(time.Millisecond)
	}
	if kept := total - count("--retention-bytes", "1KiB"); kept != 10 {
		t.Errorf("1 KiB would keep %d records, want the last batch", kept)
	}
	doomed := count("--retention-bytes", "200KiB")
	if kept := total - doomed; kept < 200 || kept > 290 {
		t.Fatalf("200 KiB would keep %d records of 1,000 bytes", kept)
	}
	want := fmt.Sprintf("Topic pay would be changed: cleanup-policy delete (default) -> compact,delete, retention-bytes none (default) -> 200KiB.\n"+
		"  This would delete up to %d of its 600 records.\n"+
		"  Compaction would delete up to 600 records, keeping the last of each key.\n", doomed)
	if got := mustRun(t, b, "", "topics", "config", "pay", "--dry-run", "--retention-bytes", "200KiB", "--cleanup-policy", "compact,delete"); got != want {
		t.Errorf("printed:\n%swant:\n%s", got, want)
	}
	if n := stored(); n != total {
		t.Fatalf("%d records are left after dry runs", n)
	}

	mustRun(t, b, "", "topics", "config", "pay", "--retention-bytes", "200KiB", "--yes")
	for deadline := time.Now().Add(30 * time.Second); stored() > total-doomed; time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d records are left; the dry run said %d", stored(), total-doomed)
		}
	}
	if n := stored(); n != total-doomed {
		t.Errorf("%d records are left; the dry run said %d", n, total-doomed)
	}
}
