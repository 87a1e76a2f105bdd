package native

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// Sampled returns the statuses of groups as of the last refresh, with one call per broker. Unlike
// Group it reads no offsets, so it suits lists. It omits the groups of a broker that does not
// respond or is too old for the call.
func (m *Monitor) Sampled(ctx context.Context, groups []string) (all []lag.GroupStatus) {
	live, byBroker := m.live(), map[topology.Ordinal][]string{}
	for _, group := range groups {
		o := m.holders(group, live)[0]
		byBroker[o] = append(byBroker[o], group)
	}
	for o, names := range byBroker {
		part, _ := m.sampledCall.At(ctx, o, names)
		all = append(all, part...)
	}
	return all
}
