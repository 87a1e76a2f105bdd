package producing

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

func isUnknown(err error) bool { return errors.Is(err, topology.ErrOutcomeUnknown) }

// partly is the outcome of a request of which some records are written and others, for the reason err, are not.
func partly(err error) error {
	return fmt.Errorf("%w: only some of the records were written: %w", topology.ErrOutcomeUnknown, err)
}

func unknownAfter(d time.Duration) error {
	return fmt.Errorf("%w: the write did not complete within %s", topology.ErrOutcomeUnknown, d)
}

func unknownGone(err error) error {
	return fmt.Errorf("%w: the request was canceled: %w", topology.ErrOutcomeUnknown, err)
}
