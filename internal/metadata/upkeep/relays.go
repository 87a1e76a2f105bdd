package upkeep

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// checkRelays fails if only two replicas of g remain when some brokers are away, and those two
// reject each other, or then have neither a link nor a relay (O23).
func (v *View) checkRelays(g *topology.Generation, away []topology.Ordinal) error {
	remaining := slices.DeleteFunc(g.Ordinals(), func(o topology.Ordinal) bool { return slices.Contains(away, o) })
	if len(remaining) != 2 {
		return nil
	}
	a := slices.Min(remaining)
	b := slices.Max(remaining)
	if err := v.checkAccepted(a, b); err != nil {
		return err
	}
	if v.hasLink(a, b) {
		return nil
	}
	for relay := range v.Surveys {
		if !slices.Contains(away, relay) && v.hasLink(a, relay) && v.hasLink(relay, b) {
			return nil
		}
	}
	return fmt.Errorf("the link between brokers %d and %d is broken, and no other broker can relay their traffic", a, b)
}

// hasLink reports whether neither of two brokers needs a relay to reach the other.
func (v *View) hasLink(a, b topology.Ordinal) bool {
	return !v.needsRelay(a, b) && !v.needsRelay(b, a)
}

func (v *View) needsRelay(from, to topology.Ordinal) bool {
	return slices.ContainsFunc(v.Surveys[from].Troubles, func(t topology.Trouble) bool {
		return t.RelayedPeer != nil && *t.RelayedPeer == to
	})
}
