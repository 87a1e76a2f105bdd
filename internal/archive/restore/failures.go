package restore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
)

// maxReportedFailures bounds the errors of a run. A repetition reports the next ones.
const maxReportedFailures = 5

// failures collects the errors of the parts of a run, so that the other parts can go on (A17).
type failures struct {
	// exhausted means that a part has used up the patience, and none has succeeded since. Parts are then
	// not retried, or an outage would cost the patience once for each.
	exhausted atomic.Bool

	mu   sync.Mutex
	errs []error
}

// endsRun reports whether an error would fail every other part too.
func endsRun(ctx context.Context, err error) bool {
	_, unreachable := errors.AsType[*apiclient.ConnError](err)
	return unreachable || ctx.Err() != nil || errors.Is(err, cut.ErrExpired)
}

// isolate takes the outcome of a part. After a failure, the given topics stay closed. It returns only an
// error that ends the run.
func (f *failures) isolate(ctx context.Context, err error, topics ...*restoring) error {
	if err == nil || endsRun(ctx, err) {
		return err
	}
	for _, t := range topics {
		t.failed.Store(true)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	isRepeat := slices.ContainsFunc(f.errs, func(known error) bool { return known.Error() == err.Error() })
	if !isRepeat && len(f.errs) < maxReportedFailures {
		f.errs = append(f.errs, err)
	}
	return nil
}

// eachBatch sends batches of items. If one fails, it sends its items singly, to find those at fault.
func eachBatch[T any](ctx context.Context, f *failures, batches [][]T, affected func(T) []*restoring, send func(context.Context, []T) error) error {
	return each(ctx, batches, func(ctx context.Context, batch []T) error {
		err := send(ctx, batch)
		if err == nil || endsRun(ctx, err) {
			return err
		}
		for i, item := range batch {
			if len(batch) > 1 {
				err = send(ctx, batch[i:i+1])
			}
			if err := f.isolate(ctx, err, affected(item)...); err != nil {
				return err
			}
		}
		return nil
	})
}
