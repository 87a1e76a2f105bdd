//go:build integration

package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
)

func TestChangesThatDeleteRecordsAsk(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startBroker(t)
	for i, c := range []struct {
		line, answer    string
		asks, isChanged bool
	}{
		{"config TOPIC --retention-bytes 10", "n\n", true, false},
		{"config TOPIC --retention-bytes 10", "y\n", true, true},
		{"config TOPIC --retention-bytes 10 --yes", "", false, true},
		{"config TOPIC --retention-bytes 1GiB", "", false, true},
		{"config TOPIC --cleanup-policy compact", "n\n", true, false},
		{"apply -f FILE", "n\n", true, false},
		{"apply -f FILE -y", "", false, true},
	} {
		topic := fmt.Sprint("t", i)
		b.Create(topic, 1)
		for range 3 {
			b.Add(topic, 0, client.Record{Key: []byte("k"), Value: []byte("v")})
		}
		file := writeTemp(t, "topics.yaml", "topics: [{name: "+topic+", config: {retentionBytes: 10}}]")
		before := mustRun(t, b, "", "topics", "config", topic, "--json")
		var errs strings.Builder
		cmd := root(Options{In: strings.NewReader(c.answer), Out: io.Discard, Err: &errs, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return true }})
		cmd.SetArgs(strings.Fields("topics " + strings.NewReplacer("TOPIC", topic, "FILE", file).Replace(c.line)))
		err := cmd.Execute()
		asked := strings.Contains(errs.String(), "would delete up to") && strings.Contains(errs.String(), "[y/N]")
		if changed := mustRun(t, b, "", "topics", "config", topic, "--json") != before; asked != c.asks || changed != c.isChanged || (err == nil) != changed {
			t.Errorf("%s, answered %q: %v, changed: %v, printed: %s", c.line, c.answer, err, changed, &errs)
		}
	}
}
