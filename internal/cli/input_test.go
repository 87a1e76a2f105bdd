//go:build integration

package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/skeinmq/skein/internal/base/integration"
)

// powerShell encodes text as Windows PowerShell's redirection does: UTF-16LE, BOM and CRLF.
func powerShell(text string) string {
	var b []byte
	for _, u := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
		b = append(b, byte(u), byte(u>>8))
	}
	return string(b)
}

func TestProduceInput(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startBroker(t)
	for name, c := range map[string]struct {
		flags, stdin, stored, stderr string
		code                         int
	}{
		"BOM":                  {"-K:", "\ufeffk:x\nk:y\n", "k=x[] k=y[]", "", 0},
		"UTF-16":               {"-K:", powerShell("k:é\nk:😀\n"), "k=é[] k=😀[]", "", 0},
		"UTF-16 without a BOM": {"--ndjson", "{\x00}\x00", "", "JSON", 1},
		"Latin-1":              {"--ndjson", "\"\xe9\"", "=\"\xe9\"[]", "not UTF-8", 0},
		"CR line ends":         {"", "a\rb\r", "=a\rb[]", "carriage return", 0},
		"CSV quotes":           {"-K,", `"k","x"`, `"k"="x"[]`, "does not parse CSV", 0},
		"gzip":                 {"", "\x1f\x8b\ba\nb", "", "gzip -dc", 1},
		"raw":                  {"--raw", "\xff\xfea\n", "=\xff\xfea[]", "", 0},
		"whole":                {"--whole", "\ufeffa", "=\ufeffa[]", "", 0},
		"blank keyed lines":    {"-K:", "k:x\n\n \r\n", "k=x[]", "", 0},
		"HTTP record format":   {"--records", `{"key":123,"value":1,"headers":{"a":"b"}}` + "\n\n", "123=1[{a b}]", "", 0},
		"pretty-printed array": {"--records -n 2 --batch 1", "[{\n\"value\": [\n 1]},\n{\"value\":2},{\"value\":3}]", "=[1][] =2[]", "", 0},
		"misspelled field":     {"--records", "{\n\"value\":1}\n{\"value\":2,\n\"kee\":1}", "=1[]", "line 3: the JSON value that starts here is invalid on line 4", 1},
		"ignored partition":    {"--records", `{"value":1,"partition":2}`, "=1[]", "ignored", 0},
		"seconds in a record":  {"--records", `{"value":1,"timestamp":1767225600}`, "=1[]", "looks like seconds", 0},
		"seconds in the flag":  {"--timestamp 1767225600", "a", "=a[]", "looks like seconds", 0},
		"negative timestamp":   {"--timestamp 1960-01-01", "a", "", "out of range", 2},
	} {
		for _, mode := range []string{"", " --idempotency-key k"} {
			topic := strings.ReplaceAll(name+mode, " ", "-")
			b.Create(topic, 1)
			r := run(t, b, c.stdin, strings.Fields("produce "+topic+" "+c.flags+mode)...)
			if r.code != c.code || !strings.Contains(r.err, c.stderr) || c.stderr == "" && r.err != "" {
				t.Errorf("%s: exit code %d, stderr %q; want %d, %q", topic, r.code, r.err, c.code, c.stderr)
			}
			var stored []string
			for _, r := range b.Stored(topic, 0) {
				stored = append(stored, fmt.Sprintf("%s=%s%s", r.Key, r.Value, r.Headers))
			}
			if got := strings.Join(stored, " "); got != c.stored {
				t.Errorf("%s: stored %q, want %q", topic, got, c.stored)
			}
		}
	}
}

func TestProduceKeepsTimestampZero(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("t", 1)
	for i, flags := range []string{"--records", "--records --idempotency-key a", "--whole --timestamp 0 --idempotency-key b"} {
		r := run(t, b, `{"value":1,"timestamp":0}`, strings.Fields("produce t "+flags)...)
		if stored := b.Stored("t", 0); len(stored) != i+1 || stored[i].Timestamp.UnixMilli() != 0 {
			t.Fatalf("%s: no record with timestamp 0: %+v", flags, r)
		}
	}
}

func TestKafkaStyleFlags(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, nil, "", "topics", "create", "t", "-p", "3", "--brokers", b.URL)
	mustRun(t, nil, "a\n", "produce", "t", "-k", "x", "-p", "0", "-b", b.URL)
	mustRun(t, b, "b\n", "produce", "t", "-k", "x", "-p", "0", "-z", "NONE", "--idempotency-key", "k")
	if out := mustRun(t, nil, "", "consume", "t", "-p", "0", "--from-beginning", "--bootstrap-server", b.URL); out != "a\nb\n" {
		t.Errorf("partition 0 holds %q", out)
	}
	if r := run(t, b, "c\n", "produce", "t", "-p", "3"); r.code != 1 || !strings.Contains(r.err, "0 to 2") {
		t.Errorf("partition out of range: %+v", r)
	}
	if r := run(t, b, "", "consume", "t", "--from-beginning", "--from", "latest"); r.code != 2 {
		t.Errorf("conflicting start flags: %+v", r)
	}
}

func TestWarningsArePrintedOnce(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "t")
	if r := run(t, b, "", "consume", "t", "--from", "20300101"); r.code != 0 || !strings.Contains(r.err, "2030-01-01") {
		t.Errorf("implausible --from: %+v", r)
	}
	b.Inject(func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Add("Skein-Warning", "check this")
		return false
	})
	for _, command := range []string{"topics list", "produce t", "consume t"} {
		if r := run(t, b, "a\n", strings.Fields(command)...); r.code != 0 || r.err != "Warning: check this\n" {
			t.Errorf("%s: %+v", command, r)
		}
	}
}
