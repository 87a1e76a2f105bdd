package transactions

import "context"

// Drain returns once the commits that this broker has decided are in all of their logs and groups.
// While Config.Gate is closed, no others begin (A12).
func (co *Coordinator) Drain(ctx context.Context) error {
	return co.logs.Drain(ctx, func(m *machine) bool { return !m.IsCommitting() })
}
