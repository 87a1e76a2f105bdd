package consuming

import (
	"fmt"

	"github.com/skeinmq/skein/internal/topology"
)

// wireError is an error whose text is fixed by docs/wire.md, section 5. Clients may match on it.
type wireError string

// Error implements error.
func (e wireError) Error() string { return string(e) }

const (
	errNotRegistered wireError = "Consumer not registered"
	errOther         wireError = "Consumer already registered with different parameters"
	errIncomplete    wireError = "Consumer id and topics can not be empty"
	errPayload       wireError = "Invalid ConsumerInfo payload"
	errPolicy        wireError = "Invalid offset reset policy value"
	// errOtherOrigin means that the records of a commit now belong to another session.
	errOtherOrigin wireError = "Manual commit ignored: another origin reading"
)

// hintedError adds the cause and the remedy to a wireError without changing its text.
type hintedError struct {
	wireError
	hint string
}

// Unwrap returns the wireError.
func (e hintedError) Unwrap() error { return e.wireError }

func (e wireError) withHint(format string, args ...any) error {
	return hintedError{e, fmt.Sprintf(format, args...)}
}

// unknownConsumer explains why no session matches a request with the given consumer id.
func unknownConsumer(id string) error {
	if id == "" {
		return errNotRegistered.withHint("the request has no consumerId, and this client has not registered this connection. "+
			"A JSON registration without ackMode=explicit is valid only on its own connection. "+
			"To use any connection, %s, and pass consumerId in every request", registerUsage)
	}
	return errNotRegistered.withHint("consumer %.255q left, timed out or never registered by id "+
		"(a JSON registration without ackMode=explicit is valid only on its own connection, without consumerId); %s", id, registerUsage)
}

// consumerLimitError reports that Config.MaxConsumers, which is its value, has been reached.
type consumerLimitError int

// Error implements error.
func (e consumerLimitError) Error() string {
	return fmt.Sprintf("too many consumers are registered: the limit is %d; reuse consumer ids, or send goodbye for unused ones", int(e))
}

// Unwrap marks the error as retryable.
func (consumerLimitError) Unwrap() error { return topology.ErrBusy }
