//go:build integration

package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"pgregory.net/rapid"
)

// values of all records of a topic of one partition.
func values(b *nodetest.Proxy, topic string) []string {
	var out []string
	for _, r := range b.Stored(topic, 0) {
		if r.Value == nil {
			out = append(out, "<null>")
			continue
		}
		out = append(out, string(r.Value))
	}
	return out
}

func one(b *nodetest.Proxy, topic string) *nodetest.Proxy {
	b.Create(topic, 1)
	return b
}

func equal(t *testing.T, what string, got, want []string) {
	t.Helper()
	if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", want) {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

func TestProduceLines(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startBroker(t)
	for name, c := range map[string]struct {
		args  []string
		stdin string
		want  []string
	}{
		"lines of stdin":                   {nil, "one\ntwo\nthree\n", []string{"one", "two", "three"}},
		"last line without a newline":      {nil, "one\ntwo", []string{"one", "two"}},
		"carriage returns go":              {nil, "one\r\ntwo\r\n", []string{"one", "two"}},
		"empty lines are empty values":     {nil, "one\n\ntwo\n", []string{"one", "", "two"}},
		"empty values as null":             {[]string{"-Z"}, "one\n\n", []string{"one", "<null>"}},
		"any bytes":                        {nil, "\xff\x00\x80\n\x7f\"\\\t\n", []string{"\xff\x00\x80", "\x7f\"\\\t"}},
		"text that looks like a wrapping":  {nil, "{\"$base64\":\"aGk=\"}\n{\"$text\":1}\n", []string{`{"$base64":"aGk="}`, `{"$text":1}`}},
		"JSON keeps its spaces":            {[]string{"--ndjson"}, "{\"a\" : 1}\n\n  [1,2]  \n", []string{`{"a" : 1}`, "[1,2]"}},
		"no input at all":                  {nil, "", nil},
		"in requests of two":               {[]string{"--batch", "2"}, "1\n2\n3\n4\n5\n", []string{"1", "2", "3", "4", "5"}},
		"compressed with gzip":             {[]string{"-z", "gzip"}, "one\ntwo\n", []string{"one", "two"}},
		"not compressed":                   {[]string{"-z", "none"}, "one\ntwo\n", []string{"one", "two"}},
		"the first two":                    {[]string{"-n", "2"}, "one\ntwo\nthree\n", []string{"one", "two"}},
		"one after the other":              {[]string{"--batch", "1"}, "1\n2\n3\n4\n5\n", []string{"1", "2", "3", "4", "5"}},
		"in requests":                      {[]string{"--idempotency-key", "k", "--batch", "2", "-n", "3"}, "1\n2\n3\n4\n", []string{"1", "2", "3"}},
		"each tried once":                  {[]string{"--retry-for", "0s", "-z", "gzip"}, "1\n2\n", []string{"1", "2"}},
		"compressed with zstd":             {[]string{"-z", "zstd"}, "one\ntwo\n", []string{"one", "two"}},
		"the whole of stdin":               {[]string{"--whole"}, "one\ntwo\n", []string{"one\ntwo\n"}},
		"records as consume prints them":   {[]string{"--records"}, `{"topic":"x","partition":3,"offset":9,"timestamp":1700000000123,"key":"k","value":{"a":1}}` + "\n", []string{`{"a":1}`}},
		"records with text and with bytes": {[]string{"--records"}, `{"value":"text","text":true}` + "\n" + `{"value":"text"}` + "\n" + `{"value":{"$base64":"/w=="}}` + "\n" + `{"value":null}` + "\n", []string{"text", `"text"`, "\xff", "<null>"}},
	} {
		topic := strings.ReplaceAll(name, " ", "-")
		b.Create(topic, 1)
		r := run(t, b, c.stdin, append([]string{"produce", topic}, c.args...)...)
		if r.code != 0 || r.out != "" || r.err != "" {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q; want silence", name, r.code, r.out, r.err)
		}
		equal(t, name, values(b, topic), c.want)
	}
}

func TestProduceKeysHeadersTimestamps(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "orders")
	mustRun(t, b, "k1\tone\nk2\ttwo\ttabs\n\tno key\n", "produce", "orders", "-K", `\t`, "-H", "source=import", "-H", "lang=né=x", "--timestamp", "2026-01-02T03:04:05Z")
	mustRun(t, b, "three\n", "produce", "orders", "--key", "k3", "--timestamp", "1700000000123")
	mustRun(t, b, `{"key":{"$base64":"/w=="},"value":1,"headers":[["a","b"],["a","c"]],"timestamp":7}`+"\n", "produce", "orders", "--records", "-H", "own=1")
	mustRun(t, b, "any\n", "produce", "orders", "--whole", "--key", "k4", "-H", "x=y", "--timestamp", "1700000000123")
	var got []string
	for _, r := range b.Stored("orders", 0) {
		got = append(got, fmt.Sprintf("%q %q %s %d", r.Key, r.Value, r.Headers, r.Timestamp.UnixMilli()))
	}
	equal(t, "stored", got, []string{
		`"k1" "one" [{source import} {lang né=x}] 1767323045000`,
		`"k2" "two\ttabs" [{source import} {lang né=x}] 1767323045000`,
		`"" "no key" [{source import} {lang né=x}] 1767323045000`,
		`"k3" "three" [] 1700000000123`,
		`"\xff" "1" [{a b} {a c} {own 1}] 7`,
		`"k4" "any\n" [{x y}] 1700000000123`,
	})
}

func TestProduceFiles(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "t")
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}
	first, second := write("a", "1\n2\n"), write("b", "3")
	mustRun(t, b, "stdin\n", "produce", "t", first, "-", second)
	mustRun(t, b, "", "produce", "t", "--whole", first, second)
	equal(t, "stored", values(b, "t"), []string{"1", "2", "stdin", "3", "1\n2\n", "3"})

	r := run(t, b, "", "produce", "t", first, filepath.Join(dir, "missing"))
	if r.code != 1 || !strings.Contains(r.err, "missing: no such file") || !strings.Contains(r.err, "nothing was changed") {
		t.Errorf("a missing file: exit code %d, %q", r.code, r.err)
	}
}

func TestProduceReceipts(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "t")
	golden(t, "produce-receipts", mustRun(t, b, "1\n2\n", "produce", "t", "--receipts"))
	golden(t, "produce-receipts-json", mustRun(t, b, "3\n", "produce", "t", "--json"))
}

// Receipts come in the order of the lines, also where partitions answer in another.
func TestProduceReceiptsInTheOrderOfTheLines(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("t", 3)
	first := make(chan struct{})
	var once sync.Once
	b.Inject(func(_ http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/messages") {
			return false
		}
		if r.URL.Query().Get("partition") == "0" {
			<-first
		} else {
			once.Do(func() { time.AfterFunc(20*time.Millisecond, func() { close(first) }) })
		}
		return false
	})
	var lines, want strings.Builder
	next := [3]int{}
	for i := range 300 {
		key := fmt.Sprintf("k%d", i)
		p := partitionOf(key)
		fmt.Fprintf(&lines, "%s=%d\n", key, i)
		fmt.Fprintf(&want, "t partition %d offset %d\n", p, next[p])
		next[p]++
	}
	if got := mustRun(t, b, lines.String(), "produce", "t", "-K", "=", "--receipts"); got != want.String() {
		t.Errorf("printed\n%swant\n%s", got, want.String())
	}
}

// Where one partition refuses, exactly the lines that are not stored are named.
func TestProduceNamesTheLinesThatAreNotStored(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("t", 3)
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("batchPartitions") { // the client then sends each partition separately
			nodetest.Reject(w, 400, "one of the partitions is rejected")
			return true
		}
		if !strings.HasSuffix(r.URL.Path, "/messages") || r.URL.Query().Get("partition") != "1" {
			return false
		}
		nodetest.Reject(w, 403, "not today")
		return true
	})
	var lines strings.Builder
	var want []string
	stored, from := 0, 0
	for i := range 13 {
		key := fmt.Sprintf("k%d", i)
		refused := i < 12 && partitionOf(key) == 1
		if i < 12 {
			fmt.Fprintf(&lines, "%s=%d\n", key, i)
		}
		switch {
		case refused && from == 0:
			from = i + 1
		case !refused && from > 0:
			where := fmt.Sprintf("lines %d to %d", from, i)
			if from == i {
				where = fmt.Sprintf("line %d", i)
			}
			want = append(want, "stdin "+where+": not stored: not today (status 403)")
			from = 0
		}
		if i < 12 && !refused {
			stored++
		}
	}
	r := run(t, b, lines.String(), "produce", "t", "-K", "=")
	if r.code != 1 || !strings.Contains(r.err, ": not stored: not today (status 403)") || !strings.Contains(r.err, fmt.Sprintf("%d records stored in t.", b.Count("t"))) {
		t.Errorf("exit code %d, %d stored, stderr %q", r.code, b.Count("t"), r.err)
	}
	if b.Count("t") == stored && !strings.Contains(r.err, strings.Join(want, "\n")) { // else it ended before all lines were sent
		t.Errorf("stderr %q, want %q", r.err, want)
	}
}

func TestProduceRefusesALargeLine(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "t")
	r := run(t, b, "1\n"+strings.Repeat("x", 2<<20)+"\n", "produce", "t")
	if r.code != 1 || !strings.Contains(r.err, "stdin line 2: not stored: too large: the record has 2097152 bytes; topic \"t\" allows 1048576\n1 record stored in t.") {
		t.Errorf("exit code %d, stderr %q", r.code, r.err)
	}
}

// What a person sees of a long input passes, and leaves the notes whole.
func TestProduceShowsProgressOnATerminal(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "t")
	var errs strings.Builder
	in, out := io.Pipe()
	go func() {
		fmt.Fprintln(out, "one")
		for !strings.Contains(errsText(&errs), "1 stored (") {
			time.Sleep(5 * time.Millisecond)
		}
		out.Close()
	}()
	c := root(Options{In: in, Err: &locked{w: &errs}, Getenv: brokerEnv(b.URL), Terminal: func(v any) bool { return v != any(in) }})
	c.SetArgs([]string{"produce", "t"})
	if err := c.ExecuteContext(context.Background()); err != nil {
		t.Fatal(err)
	}
	progress := regexp.MustCompile(`^(\d+ s  0 stored \(0/s\)\r\x1b\[K)*\d+ s  1 stored \([01]/s\)\r\x1b\[K`)
	if got := errsText(&errs); !progress.MatchString(got) || !strings.HasSuffix(got, "\r\x1b[K1 record stored in t.\n") {
		t.Errorf("stderr %q", got)
	}
}

var errsMu sync.Mutex

// locked is a writer that a test may look into meanwhile, with errsText.
type locked struct{ w io.Writer }

func (l *locked) Write(b []byte) (int, error) {
	errsMu.Lock()
	defer errsMu.Unlock()
	return l.w.Write(b)
}

func errsText(s *strings.Builder) string {
	errsMu.Lock()
	defer errsMu.Unlock()
	return s.String()
}

// A wrong line ends the command, names the line, and what stands before it is stored.
func TestProduceNamesTheWrongLine(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for name, c := range map[string]struct {
		args        []string
		stdin, want string
	}{
		"no delimiter":  {[]string{"-K", "="}, "a=1\nb\n", `stdin line 2: key delimiter "=" not found`},
		"no JSON":       {[]string{"--ndjson"}, "{}\n{]\n", "stdin line 2: invalid JSON"},
		"no record":     {[]string{"--records"}, "{\"value\":1}\n[1]\n", "stdin line 2: invalid record"},
		"no value":      {[]string{"--records"}, "{\"value\":null}\n{\"key\":\"k\",\"payload\":2}\n", `stdin line 2: invalid record: unknown field "payload"`},
		"empty record":  {[]string{"--records"}, "{\"value\":1}\n{}\n", "stdin line 2: invalid record"},
		"bad base64":    {[]string{"--records"}, "{\"value\":1}\n{\"value\":{\"$base64\":\"?\"}}\n", "stdin line 2: invalid record: value: \"$base64\" must be"},
		"line too long": {nil, "1\n" + strings.Repeat("x", command.MaxInput+1) + "\n", "read stdin line 2: input exceeds the limit of 16MiB"},
	} {
		t.Run(name, func(t *testing.T) {
			b := one(startBroker(t), "t")
			r := run(t, b, c.stdin, append([]string{"produce", "t"}, c.args...)...)
			if r.code != 1 || !strings.Contains(r.err, c.want) || !strings.Contains(r.err, "1 record stored in t.") {
				t.Errorf("exit code %d, stderr %q, want %q", r.code, r.err, c.want)
			}
			if n := b.Count("t"); n != 1 {
				t.Errorf("%d records stored, want the one before the wrong line", n)
			}
		})
	}
}

// failing answers the first n produce requests with a status.
func failing(n int32, status int) nodetest.Fault {
	var count atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPost || !strings.HasSuffix(r.URL.Path, "/messages") || count.Add(1) > n {
			return false
		}
		nodetest.Reject(w, status, "not now")
		return true
	}
}

func TestProduceTriesAgain(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for _, status := range []int{429, 503, 507, 421, 504} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			b := one(startBroker(t), "t")
			b.Inject(failing(2, status))
			r := run(t, b, "1\n2\n", "produce", "t")
			if r.code != 0 || !strings.Contains(r.err, fmt.Sprintf("not now (status %d); retrying for up to 1m\n", status)) {
				t.Errorf("exit code %d, stderr %q", r.code, r.err)
			}
			equal(t, "stored", values(b, "t"), []string{"1", "2"})
		})
	}
}

func TestProduceGivesUp(t *testing.T) {
	b := one(startBroker(t), "t")
	b.Inject(failing(100, 503))
	r := run(t, b, "1\n2\n", "produce", "t", "--retry-for", "300ms")
	if r.code != 1 || !strings.Contains(r.err, "stdin lines 1 to 2: not stored: gave up after 300ms: not now (status 503)") || !strings.Contains(r.err, "0 records stored") {
		t.Errorf("exit code %d, stderr %q", r.code, r.err)
	}

	b = one(startBroker(t), "t")
	b.Inject(failing(100, 504))
	r = run(t, b, "1\n", "produce", "t", "--retry-for", "0s")
	if r.code != 1 || !strings.Contains(r.err, "stdin line 1: outcome unknown: not now (status 504)") {
		t.Errorf("exit code %d, stderr %q", r.code, r.err)
	}

	b = one(startBroker(t), "t")
	b.Inject(failing(100, 400))
	r = run(t, b, "1\n", "produce", "t")
	if r.code != 1 || strings.Contains(r.err, "retrying") || !strings.Contains(r.err, "not stored: not now (status 400)") {
		t.Errorf("exit code %d, stderr %q", r.code, r.err)
	}
}

// An answer that is lost after the records were stored leads to a repetition under the same idempotency key, so nothing
// is stored twice (docs/internals/producing.md).
func TestProduceLostAnswerIsNotDoubled(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(w http.ResponseWriter){
		"the connection breaks":       func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		"the broker says unknown":     func(w http.ResponseWriter) { nodetest.Reject(w, 504, "outcome unknown") },
		"the answer is cut in halves": func(w http.ResponseWriter) { w.Header().Set("Content-Length", "9"); panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			b := one(startBroker(t), "t")
			var count atomic.Int32
			b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
				if !strings.HasSuffix(r.URL.Path, "/messages") || count.Add(1) != 1 {
					return false
				}
				b.Upstream.ServeHTTP(httptest.NewRecorder(), r)
				lose(w)
				return true
			})
			r := run(t, b, "1\n2\n", "produce", "t")
			if r.code != 0 {
				t.Errorf("exit code %d, stderr %q", r.code, r.err)
			}
			equal(t, "stored", values(b, "t"), []string{"1", "2"})
		})
	}
}

func TestProduceTwiceUnderOneIdempotencyKey(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "t")
	lines := strings.Repeat("x\n", 25)
	for range 2 {
		mustRun(t, b, lines, "produce", "t", "--idempotency-key", "import-1", "--batch", "10")
	}
	if n := b.Count("t"); n != 25 {
		t.Errorf("%d records stored, want 25", n)
	}
}

func TestProduceRetriesAfterAnInterruptionEnd(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := one(startBroker(t), "t")
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	b.Inject(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/messages") {
			cancel()
		}
		return false
	})
	// The batch on its way when the signal comes is finished, and the command says what it did not do.
	r := runCtx(ctx, t, b, now, strings.Repeat("x\n", 100_000), "produce", "t", "--batch", "10")
	if r.code != 130 || !strings.Contains(r.err, "interrupted: the remaining input was not stored") {
		t.Errorf("exit code %d, stderr %q", r.code, r.err)
	}
	if n := b.Count("t"); n < 10 || n == 100_000 || !strings.Contains(r.err, fmt.Sprintf("%d records", n)) && !strings.Contains(r.err, ",") {
		t.Errorf("%d records stored, stderr %q", n, r.err)
	}
}

// The failed lines are only those that were in flight, so the error must also mention the rest.
func TestProduceReportsEveryLineAfterAFailedDrain(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	const unread = "the remaining input was not stored"
	const unknown = "stdin lines 1 to 100: outcome unknown"
	for _, c := range []struct {
		name  string
		flags []string
		hangs bool // otherwise the broker responds with 503
		code  int
		want  []string
	}{
		{"library", nil, false, 130, []string{"stdin lines 1 to ", unread}},
		{"key", []string{"--idempotency-key", "k"}, false, 1, []string{"stdin lines 1 to ", unread}},
		{"key without a response", []string{"--idempotency-key", "k"}, true, 130, []string{unknown, unread}},
		{"condition without a response", []string{"--expected-offset", "0"}, true, 130, []string{unknown}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b := one(startBroker(t), "t")
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
				if !strings.HasSuffix(r.URL.Path, "/messages") {
					return false
				}
				_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice a disconnect
				cancel()
				if c.hangs {
					<-r.Context().Done()
				}
				w.WriteHeader(http.StatusServiceUnavailable)
				return true
			})
			args := append([]string{"produce", "t"}, c.flags...)
			r := runCtx(ctx, t, b, now, strings.Repeat("x\n", 100), args...)
			if r.code != c.code {
				t.Errorf("exit code %d, want %d; stderr %q", r.code, c.code, r.err)
			}
			for _, want := range c.want {
				if !strings.Contains(r.err, want) {
					t.Errorf("stderr %q lacks %q", r.err, want)
				}
			}
		})
	}
}

func TestProduceWithoutBroker(t *testing.T) {
	addr := unreachable(t)
	r := run(t, nil, "1\n", "produce", "t", "--broker", addr, "--retry-for", "0s")
	golden(t, "produce-no-broker", strings.ReplaceAll(r.err, addr, "BROKER"))
	if r.code != 1 {
		t.Errorf("exit code %d, want 1", r.code)
	}
}

// The next broker of the list is asked when one is not there.
func TestProduceUsesTheNextBroker(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "t")
	mustRun(t, b, "1\n", "produce", "t", "--broker", unreachable(t)+","+b.URL)
	equal(t, "stored", values(b, "t"), []string{"1"})
}

func TestProduceUsage(t *testing.T) {
	for name, c := range map[string]struct {
		args []string
		want string
	}{
		"no topic":              {[]string{"produce"}, "missing argument TOPIC"},
		"a wrong topic":         {[]string{"produce", "a/b"}, "has a character outside"},
		"a reserved topic":      {[]string{"produce", "__topics"}, "reserved"},
		"two keys":              {[]string{"produce", "t", "--key", "a", "-K", "b"}, "mutually exclusive"},
		"two forms":             {[]string{"produce", "t", "--ndjson", "--whole"}, "mutually exclusive"},
		"a header without =":    {[]string{"produce", "t", "-H", "x"}, "expected NAME=VALUE"},
		"a hidden header":       {[]string{"produce", "t", "-H", "__skein.idem=x"}, "is reserved"},
		"a wrong time":          {[]string{"produce", "t", "--timestamp", "soon"}, "invalid time"},
		"an unknown flag":       {[]string{"produce", "t", "--nonsense"}, "unknown flag: --nonsense"},
		"a wrong broker":        {[]string{"produce", "t", "--broker", "ftp://x"}, "expected HOST:PORT"},
		"a wrong duration":      {[]string{"produce", "t", "--retry-for", "soon"}, "invalid duration"},
		"a negative number":     {[]string{"produce", "t", "-n", "-1"}, "must not be negative"},
		"years of retries":      {[]string{"produce", "t", "--retry-for", "52w"}, "between 0s and 12h"},
		"a wrong compression":   {[]string{"produce", "t", "-z", "lz4"}, "must be one of zstd, none, gzip"},
		"a key that is no text": {[]string{"produce", "t", "--key", "a\x01"}, "control character"},
		"an empty key":          {[]string{"produce", "t", "-k", ""}, "--key must not be empty"},
		"an empty name":         {[]string{"produce", "t", "--idempotency-key="}, "--idempotency-key must not be empty"},
		"no number":             {[]string{"produce", "t", "-n", "many"}, "--num: must be an integer"},
		"a number too large":    {[]string{"produce", "t", "-n", "99999999999999999999"}, "--num: must be an integer"},
		"a switch and a word":   {[]string{"produce", "t", "--json=yes"}, "--json: must be true or false"},
	} {
		t.Run(name, func(t *testing.T) {
			r := run(t, nil, "", c.args...)
			if r.code != 2 || !strings.Contains(r.err, c.want) || !strings.Contains(r.err, "See 'broker produce --help'.") {
				t.Errorf("exit code %d, stderr %q, want 2 and %q", r.code, r.err, c.want)
			}
		})
	}
}

// What is printed as JSON and produced again is the same record, whatever its bytes.
func TestRecordsRoundTrip(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startBroker(t)
	dump := func(topic string) (s string) {
		for _, r := range b.Stored(topic, 0) {
			s += fmt.Sprintf("%d %#v %#v %#v\n", r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers)
		}
		return s
	}
	n := 0
	rapid.Check(t, func(rt *rapid.T) {
		n++
		from, to := fmt.Sprintf("from%d", n), fmt.Sprintf("to%d", n)
		one(b, from)
		one(b, to)
		gen := rapid.OneOf(
			rapid.SliceOfN(rapid.SampledFrom([]byte{0, 'a', '"', '{', '}', '\\', 0xff, 0xc3, 0xa9, '$', 0x7f}), 0, 12),
			rapid.Map(rapid.SampledFrom([]string{"null", `"text"`, `""`, `{"$base64":"aGk="}`, `{ "a" : [1, 2] }`, "two\nlines", "true"}), func(s string) []byte { return []byte(s) }),
		)
		for range rapid.IntRange(1, 5).Draw(rt, "records") {
			r := client.Record{Value: gen.Draw(rt, "value"), Timestamp: time.UnixMilli(rapid.Int64Range(1, 1e12).Draw(rt, "ts"))}
			if key := gen.Draw(rt, "key"); len(key) > 0 {
				r.Key = key
			}
			if rapid.Bool().Draw(rt, "null") {
				r.Value = nil
			}
			for range rapid.IntRange(0, 2).Draw(rt, "headers") {
				r.Headers = append(r.Headers, client.Header{Name: "h", Value: gen.Draw(rt, "header")})
			}
			b.Add(from, 0, r)
		}
		lines := mustRun(t, b, "", "consume", from, "--json")
		mustRun(t, b, lines, "produce", to, "--records")
		want, got := dump(from), dump(to)
		if got != want {
			rt.Fatalf("stored\n%s\nwant\n%s\nlines\n%s", got, want, lines)
		}
	})
}

// Receipts that nobody reads end the command, which says that lines may be left.
func TestProduceWithoutReaderOfReceipts(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	c := root(Options{
		In: strings.NewReader("a\nb\n"), Out: brokenPipe{}, Err: io.Discard, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return false },
	})
	c.SetArgs([]string{"produce", "t", "--receipts"})
	if err := c.ExecuteContext(t.Context()); command.ExitCode(err) != 1 || !strings.Contains(err.Error(), "the remaining input was not sent") {
		t.Errorf("%v", err)
	}
}

func TestProduceStaysUnknownAfterARejectedRetry(t *testing.T) {
	t.Parallel()
	b := one(startBroker(t), "t")
	first, later := failing(1, 504), failing(100, 400)
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool { return first(w, r) || later(w, r) })
	for _, flags := range [][]string{{"--idempotency-key", "k"}, nil} {
		if r := run(t, b, "1\n", append([]string{"produce", "t"}, flags...)...); r.code != 1 || !strings.Contains(r.err, "stdin line 1: outcome unknown") {
			t.Errorf("%v: exit code %d, stderr %q", flags, r.code, r.err)
		}
		first = failing(1, 504)
	}
}
