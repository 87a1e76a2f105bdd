package kafkagroups

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

func TestRegexMatchesWholeNames(t *testing.T) {
	c := regexCache{list: func() []topology.Topic {
		return []topology.Topic{{Name: "a"}, {Name: "a.b"}, {Name: "ab"}, {Name: "b"}}
	}}
	for regex, want := range map[string]string{
		".*": "[a a.b ab b]", "b|__consumer_offsets": "[__consumer_offsets b]",
		"a": "[a]", "a|ab": "[a ab]", "^a.*$": "[a a.b ab]", `\Qa.b`: "[a.b]", "(?i)B": "[b]", "c": "[]",
	} {
		if got, err := c.match(t.Context(), regex); fmt.Sprint(got) != want || err != nil {
			t.Errorf("%s: got %v, %v; want %s", regex, got, err, want)
		}
	}
	for _, regex := range []string{"[", "a)|(b", "(?=a)", "\xff", strings.Repeat("a{1000}", 17), strings.Repeat("a", maxRegexSize+1)} {
		if _, err := c.match(t.Context(), regex); !errors.Is(err, core.ErrInvalidRegex) {
			t.Errorf("%.20s: got %v", regex, err)
		}
	}
}
