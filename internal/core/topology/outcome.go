package topology

import (
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/base/memory"
)

// The outcomes of a write that did not simply succeed, kept apart because they tell the client different things
// (docs/internals/producing.md). All but ErrOutcomeUnknown mean: not written.
var (
	// ErrUnknownTopic means that the topic does not exist and may not be created by the request. HTTP 404.
	ErrUnknownTopic = errors.New("unknown topic")
	// ErrNotLeader means that no leader of the range is known here: try another broker. HTTP 421.
	ErrNotLeader = errors.New("leader not found")
	// ErrBusy means that a bound of memory is reached: retry after a moment. HTTP 429.
	ErrBusy = memory.ErrBusy
	// ErrUnavailable means that the range or the storage cannot take writes now: retry. HTTP 503.
	ErrUnavailable = errors.New("unavailable")
	// ErrShuttingDown means that this broker is about to stop: retry elsewhere. HTTP 503.
	ErrShuttingDown = errors.New("shutting down")
	// ErrDiskFull means that the disk is below its reserve. HTTP 507.
	ErrDiskFull = errors.New("disk is full")
	// ErrTooLarge means that a record or request is above its limit. HTTP 413.
	ErrTooLarge = errors.New("too large")
	// ErrConflict means that something of that name exists with other settings. HTTP 409.
	ErrConflict = errors.New("conflict")
	// ErrGenerationClosed means that the caller acted under a generation that is sealed or closed: look the range up again
	// and retry at its new leader. Nothing was written, and nothing will be. HTTP 503.
	ErrGenerationClosed = errors.New("generation closed")
	// ErrUnauthenticated means that credentials are missing, wrong or expired. HTTP 401.
	ErrUnauthenticated = errors.New("not authenticated")
	// ErrForbidden means that the principal lacks a permission. HTTP 403.
	ErrForbidden = errors.New("permission denied")
	// ErrOutcomeUnknown means that the write may or may not be stored: retry with the same idempotency key. HTTP 504.
	ErrOutcomeUnknown = errors.New("outcome unknown")

	// ErrBacklogFull means that unsettled jobs fill a partition's retentionBytes, or keep expired records
	// while disk space is short (Q10). It matches ErrDiskFull, because clients treat both alike.
	ErrBacklogFull error = backlogFull{}

	// ErrNotEnoughReplicas means that fewer replicas keep up than the topic's min.insync.replicas.
	ErrNotEnoughReplicas = fmt.Errorf("%w: fewer replicas are in sync than min.insync.replicas", ErrUnavailable)
	// ErrNotEnoughCopies means that a write is committed, but not confirmed by that many replicas.
	ErrNotEnoughCopies = fmt.Errorf("%w: the records are stored, but on fewer replicas than min.insync.replicas", ErrOutcomeUnknown)
)

type backlogFull struct{}

func (backlogFull) Error() string {
	return "unfinished jobs use up the partition's space; finish the oldest, which 'broker topics retention' names, " +
		"delete their queue if nobody uses it, or add space"
}

func (backlogFull) Unwrap() error { return ErrDiskFull }
