package native

import (
	"context"
	"encoding/json"

	"github.com/skeinmq/skein/internal/lag"
)

// History returns a group's past lag from the first of its holders that has any.
func (m *Monitor) History(ctx context.Context, group string) lag.History {
	body, _ := json.Marshal(group) // strings always encode
	for _, o := range m.holders(group, m.live()) {
		var w lag.GroupWindows
		if o == m.cfg.Self {
			w, _ = m.state.Windows(group)
		} else if response, err := m.call(ctx, o, callWindows, body); err != nil || json.Unmarshal(response, &w) != nil {
			continue
		}
		if len(w.History) > 0 {
			return w.History
		}
	}
	return nil
}
