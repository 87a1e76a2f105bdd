package consuming

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// unknownConsumer explains why no session matches a request with the given consumer id.
func unknownConsumer(id string) error {
	if id == "" {
		return core.ErrNotRegistered.WithHint("the request has no consumerId, and this client has not registered this connection. "+
			"A JSON registration without ackMode=explicit is valid only on its own connection. "+
			"To use any connection, %s, and pass consumerId in every request", core.RegisterUsage)
	}
	return core.ErrNotRegistered.WithHint("consumer %.255q left, timed out or never registered by id "+
		"(a JSON registration without ackMode=explicit is valid only on its own connection, without consumerId); %s", id, core.RegisterUsage)
}

// consumerLimitError reports that Config.MaxConsumers, which is its value, has been reached.
type consumerLimitError int

// Error implements error.
func (e consumerLimitError) Error() string {
	return fmt.Sprintf("too many consumers are registered: the limit is %d; reuse consumer ids, or send goodbye for unused ones", int(e))
}

// Unwrap marks the error as retryable.
func (consumerLimitError) Unwrap() error { return topology.ErrBusy }
