package core

import (
	"errors"
	"fmt"
)

// GroupError is an error whose text is fixed by docs/internals/wire.md, section 5. Clients may match on it.
type GroupError string

// Error implements error.
func (e GroupError) Error() string { return string(e) }

// WithHint returns e as a HintedError.
func (e GroupError) WithHint(format string, args ...any) error {
	return HintedError{e, fmt.Sprintf(format, args...)}
}

// Errors of group operations.
const (
	ErrNotRegistered         GroupError = "Consumer not registered"
	ErrRegisteredDifferently GroupError = "Consumer already registered with different parameters"
	ErrIncompleteJoin        GroupError = "Consumer id and topics can not be empty"
	ErrJoinPayload           GroupError = "Invalid ConsumerInfo payload"
	ErrResetPolicy           GroupError = "Invalid offset reset policy value"
	// ErrRevoked means that the records of a commit now belong to another session.
	ErrRevoked GroupError = "Manual commit ignored: another origin reading"
)

// HintedError adds the cause and the remedy to a GroupError without changing its text.
type HintedError struct {
	GroupError
	Hint string
}

// Unwrap returns the GroupError.
func (e HintedError) Unwrap() error { return e.GroupError }

// ErrUnknownPoll means that an ack names a response that is unknown, committed or released.
var ErrUnknownPoll = errors.New("ack does not name an open response of this consumer")

// ErrStalePoll is an ErrUnknownPoll caused by a later poll of the same consumer.
var ErrStalePoll = fmt.Errorf("%w (superseded by a later poll)", ErrUnknownPoll)

// ErrPeerConflict means that a peer rejected a proxied request because it does not know the
// consumer, or the consumer no longer holds the records.
var ErrPeerConflict = errors.New("conflict at a peer")

// RegisterUsage is the hint for a failed or missing registration.
const RegisterUsage = `register with ?consumerId=ID&group=GROUP&topic=TOPIC`
