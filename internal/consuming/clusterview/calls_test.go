package clusterview

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestRetryKeepsAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &View{Config{RetryTimeout: time.Second}}
		for _, later := range []error{topology.ErrUnavailable, topology.ErrConflict} {
			next := topology.ErrOutcomeUnknown
			err := v.Retry(t.Context(), func() (err error) {
				err, next = next, later
				return err
			})
			if !errors.Is(err, topology.ErrOutcomeUnknown) {
				t.Errorf("a lost response, then %q: got %v", later, err)
			}
		}
	})
}
