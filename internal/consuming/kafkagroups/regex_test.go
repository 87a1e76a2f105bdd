package kafkagroups

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/base/pattern"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestRegexMatchesWholeNames(t *testing.T) {
	c := regexCache{running: newMatchPool(), list: func() []topology.Topic {
		return []topology.Topic{{Name: "a"}, {Name: "a.b"}, {Name: "ab"}, {Name: "b"}}
	}}
	for regex, want := range map[string]string{
		".*": "[a a.b ab b]", "b|__consumer_offsets": "[__consumer_offsets b]",
		"a": "[a]", "a|ab": "[a ab]", "^a.*$": "[a a.b ab]", `\Qa.b`: "[a.b]", "(?i)B": "[b]", "c": "[]",
		`a|\Qb)`: "[a]", `\pL+`: "[a ab b]",
	} {
		if got, err := c.match(t.Context(), "", regex); fmt.Sprint(got) != want || err != nil {
			t.Errorf("%s: got %v, %v; want %s", regex, got, err, want)
		}
	}
	for _, regex := range []string{"[", "a)|(b", "(?=a)", "\xff", strings.Repeat("a{1000}", 17), strings.Repeat("a", pattern.MaxSize+1),
		strings.Repeat(`\pL`, 17), "(?i)" + strings.Repeat(`[B-\x{1e942}]`, 17), "(?i)" + strings.Repeat("[B-\U0001e942]", 17)} {
		if _, err := c.match(t.Context(), "", regex); !errors.Is(err, core.ErrInvalidRegex) {
			t.Errorf("%.20s: got %v", regex, err)
		}
	}
}

// Printing a parsed expression takes milliseconds for each negated class, and so seconds for this one.
func TestRegexIsCompiledAsWritten(t *testing.T) {
	regex := strings.Repeat(`\S`, 2000)
	re, err := pattern.Compile(regex)
	if err != nil || !strings.Contains(re.String(), regex) {
		t.Errorf("the expression was rewritten or rejected: %v", err)
	}
}

func TestRegexMatchesAreSharedFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := regexCache{running: newMatchPool(), list: func() []topology.Topic { return nil }}
		c.running.Charge("greedy", c.running.Limit())
		if _, err := c.match(t.Context(), "greedy", "a"); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("beyond the principal's share: %v", err)
		}
		for _, principal := range []string{"modest", "greedy"} { // a cached result needs no share
			if _, err := c.match(t.Context(), principal, "a"); err != nil || c.running.Used() != c.running.Limit() {
				t.Errorf("%s: %v, with %d matches running", principal, err, c.running.Used())
			}
		}
	})
}
