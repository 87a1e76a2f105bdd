package outbox

import (
	"context"

	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

// Drain returns once the transactions that this broker has accepted are complete or abandoned. While
// Config.Gate is closed, no others begin (A12).
func (s *Service) Drain(ctx context.Context) error {
	return s.driver.Drain(ctx, (*redo.Machine).IsIdle)
}
