package call

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Kind says what repeating an operation does, and so how Retry treats an unknown outcome.
type Kind int

const (
	// Read has no effect. It is repeated, and a lost response is topology.ErrUnavailable.
	Read Kind = iota
	// Idempotent has the same effect however often it runs. It is repeated.
	Idempotent
	// AtMostOnce is repeated only while no attempt can have had an effect.
	AtMostOnce
)

const retryInterval = 50 * time.Millisecond

// Retry calls attempt until it succeeds, its error is not Retryable, ctx ends or window has passed.
// The window does not interrupt an attempt. A write in doubt is repeated up to the deadline of ctx
// instead, if there is one, because its leader may only be slow.
//
// Once an attempt at a write has an Unknown outcome, later attempts get inDoubt, and only success
// ends the doubt: the first may have been applied, or may still be. Any other result then matches
// topology.ErrOutcomeUnknown, and not the error of a later attempt, which would mean "not written".
func Retry(ctx context.Context, kind Kind, window time.Duration, attempt func(inDoubt bool) error) error {
	deadline := time.Now().Add(window)
	for inDoubt := false; ; {
		err := attempt(inDoubt)
		if err == nil {
			return nil
		}
		inDoubt = inDoubt || kind != Read && Unknown(err)
		if last, ok := ctx.Deadline(); ok && inDoubt {
			deadline = last
		}
		if Retryable(err) && !(inDoubt && kind == AtMostOnce) && time.Now().Before(deadline) && wait.Sleep(ctx, retryInterval) {
			continue
		}
		switch {
		case inDoubt && !errors.Is(err, topology.ErrOutcomeUnknown):
			return fmt.Errorf("%w: an attempt was not confirmed, and the last one failed: %v", topology.ErrOutcomeUnknown, err)
		case kind == Read && Unknown(err) && Retryable(err):
			return fmt.Errorf("%w: %v", topology.ErrUnavailable, err)
		}
		return err
	}
}

var (
	// transient errors pass with an election or a reconnection.
	transient = []error{topology.ErrUnavailable, topology.ErrNotLeader, topology.ErrGenerationClosed, topology.ErrShuttingDown}
	// rejections would be the same at the next attempt, or ask the client to back off.
	rejections = []error{
		topology.ErrInvalid, topology.ErrConflict, topology.ErrTooLarge, topology.ErrNotFound, topology.ErrGone,
		topology.ErrUnknownTopic, topology.ErrUnknownGroup, topology.ErrUnauthenticated, topology.ErrForbidden,
		topology.ErrBusy, topology.ErrDiskFull,
	}
)

// Retryable reports whether another attempt may succeed soon: the leader was missing, changing or
// stopping, or its response did not arrive.
func Retryable(err error) bool {
	return isAny(err, transient) || errors.Is(err, topology.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded)
}

// Unknown reports whether an attempt that failed with err may have had its effect. That is so for
// every error that does not say otherwise, such as a deadline or a fault of the peer.
func Unknown(err error) bool {
	return errors.Is(err, topology.ErrOutcomeUnknown) || err != nil && !isAny(err, transient) && !isAny(err, rejections)
}

func isAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
