package native

import (
	"context"

	"github.com/skeinmq/skein/internal/lag"
)

// History returns a group's past lag from the first of its holders that has any.
func (m *Monitor) History(ctx context.Context, group string) lag.History {
	for _, o := range m.holders(group, m.live()) {
		if w, _ := m.windowsCall.At(ctx, o, group); w != nil && len(w.History) > 0 {
			return w.History
		}
	}
	return nil
}
