//go:build integration

package cli

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// slowYes is a user who confirms after something has happened.
type slowYes func()

func (meanwhile slowYes) Read(p []byte) (int, error) {
	meanwhile()
	return copy(p, "y\n"), nil
}

// confirmAfter runs a command on a terminal, and returns its output with single spaces.
func confirmAfter(t *testing.T, b *nodetest.Proxy, line string, meanwhile func()) string {
	t.Helper()
	var out strings.Builder
	c := root(Options{In: slowYes(meanwhile), Out: &out, Err: &out, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return true }})
	c.SetArgs(strings.Fields(line))
	if err := c.ExecuteContext(t.Context()); err != nil {
		t.Fatalf("%s: %v\n%s", line, err, &out)
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

func TestSeekSkipsNoMoreThanItAnnounced(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"queues seek q -t a --to latest":     "up to 3 unfinished jobs",
		"groups seek g -t a --to latest":     "up to 3 unfinished records",
		"groups seek g -t a --to 2099-01-01": "up to 3 unfinished records",
		"groups seek g -t a --to 1000":       "clamped",
		"groups seek g -t a --to +1000":      "clamped",
	} {
		b := startWithUnfinishedWork(t)
		out := confirmAfter(t, b, line, func() { b.Add("a", 0, client.Record{Value: []byte("1")}) })
		name := strings.Fields(line)[2]
		if got := b.Committed(name, "a", 0); got != 3 || !strings.Contains(out, want) || !strings.HasSuffix(out, "a 0 0 3") {
			t.Errorf("%s: at offset %d, want 3 and %q in: %s", line, got, want, out)
		}
	}
}

func TestSeekToLatestDoesNotRewindAGroupThatHasPassedItsPreview(t *testing.T) {
	t.Parallel()
	b := startWithUnfinishedWork(t)
	confirmAfter(t, b, "groups seek g -t a --to latest", func() {
		b.Add("a", 0, client.Record{Value: []byte("1")}, client.Record{Value: []byte("2")})
		b.Do("POST /v1/groups/g/seek", `{"topic":"a","to":"offset","offset":4}`, nil)
	})
	if got := b.Committed("g", "a", 0); got != 4 {
		t.Errorf("the group is at %d, want 4", got)
	}
}

func TestSeekWarnsIfTheBrokerRejectsItsPreview(t *testing.T) {
	t.Parallel()
	b := startWithUnfinishedWork(t)
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		isTooLarge := bytes.Contains(body, []byte(`"previewed"`)) // as with thousands of partitions
		if isTooLarge {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		}
		return isTooLarge
	})
	out := confirmAfter(t, b, "groups seek g -t a --to latest", func() {})
	if got := b.Committed("g", "a", 0); got != 3 || !strings.Contains(out, "may also skip") {
		t.Errorf("at offset %d, want 3 and a warning in: %s", got, out)
	}
}
