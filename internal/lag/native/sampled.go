package native

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// callSampled maps a list of group names to their statuses as of the last refresh.
const callSampled = "lag/sampled"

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
		if o == m.cfg.Self {
			all = append(all, m.state.Select(names)...)
			continue
		}
		var part []lag.GroupStatus
		body, _ := json.Marshal(names) // strings always encode
		if response, err := m.call(ctx, o, callSampled, body); err == nil && json.Unmarshal(response, &part) == nil {
			all = append(all, part...)
		}
	}
	return all
}

func (m *Monitor) handleSampled(_ context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	var names []string
	if err := json.Unmarshal(body, &names); err != nil {
		return nil, fmt.Errorf("%w group names: %w", topology.ErrInvalid, err)
	}
	return json.Marshal(m.state.Select(names))
}
