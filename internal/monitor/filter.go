package monitor

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/skeinmq/skein/internal/lag"
)

// groupFilter selects the groups of one source. A group must match one rule; without rules, every
// group does. Each rule corresponds to a consumer module in Burrow.
type groupFilter []groupRule

type groupRule struct{ allow, deny *regexp.Regexp }

func (b *builder) filter(key string, rules []Names) (f groupFilter) {
	for i, r := range rules {
		at := fmt.Sprintf("%s[%d].", key, i)
		f = append(f, groupRule{b.pattern(at+"allow", r.Allow), b.pattern(at+"deny", r.Deny)})
	}
	return f
}

func (f groupFilter) accepts(group string) bool {
	return len(f) == 0 || slices.ContainsFunc(f, func(r groupRule) bool {
		return (r.allow == nil || r.allow.MatchString(group)) && (r.deny == nil || !r.deny.MatchString(group))
	})
}

// filteredSink drops a source's observations about the groups that its filter rejects.
type filteredSink struct {
	lag.Sink
	filter groupFilter
}

// Observe implements [lag.Sink].
func (s filteredSink) Observe(seen ...lag.Observation) {
	kept := make([]lag.Observation, 0, len(seen))
	for _, observation := range seen {
		keep := true
		switch o := observation.(type) {
		case lag.Commits:
			o.Commits = slices.DeleteFunc(slices.Clone(o.Commits), func(c lag.Commit) bool { return !s.filter.accepts(c.Group) })
			observation = o
		case lag.Groups: // removes groups restored from a snapshot that predates the filter
			o.Groups = slices.DeleteFunc(slices.Clone(o.Groups), func(g string) bool { return !s.filter.accepts(g) })
			observation = o
		case lag.Members:
			keep = s.filter.accepts(o.Group)
		case lag.CommitGone:
			keep = s.filter.accepts(o.Group)
		case lag.GroupGone:
			keep = s.filter.accepts(o.Group)
		}
		if keep {
			kept = append(kept, observation)
		}
	}
	s.Sink.Observe(kept...)
}

// besider is a source with groups that Kafka does not list. Beside returns a sink that adds the
// accepted ones to each list of groups, so that they are not taken for deleted.
type besider interface {
	Beside(out lag.Sink, accept func(group string) bool) lag.Sink
}

// sinkFor returns the sink that a source of the cluster reports to.
func (w *watched) sinkFor(s source) lag.Sink {
	var sink lag.Sink = w.state
	for _, other := range w.sources {
		if b, ok := other.Source.(besider); ok {
			sink = b.Beside(sink, other.filter.accepts)
		}
	}
	if len(s.filter) == 0 {
		return sink
	}
	return filteredSink{sink, s.filter}
}
