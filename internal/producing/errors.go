package producing

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func isUnknown(err error) bool { return errors.Is(err, topology.ErrOutcomeUnknown) }

// errPartial returns the outcome of a request in which some records were written and others failed
// with err.
func errPartial(err error) error {
	return fmt.Errorf("%w: only some of the records were written: %w", topology.ErrOutcomeUnknown, err)
}

func errTimedOut(d time.Duration) error {
	return fmt.Errorf("%w: the write did not complete within %s", topology.ErrOutcomeUnknown, d)
}

func errCanceled(err error) error {
	return fmt.Errorf("%w: the request was canceled: %w", topology.ErrOutcomeUnknown, err)
}

// errRetryFailed returns the outcome of a write that may have succeeded before a retry failed.
func errRetryFailed(err error) error {
	return fmt.Errorf("%w: a write attempt got no response, and the retry failed: %w", topology.ErrOutcomeUnknown, err)
}
