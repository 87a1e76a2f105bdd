package kafka

import (
	"context"
	"errors"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
)

// errorMap translates errors to Kafka error codes. Clients decide by the code whether to retry, and
// each request type has its own vocabulary, so handlers extend commonErrors with their own maps.
type errorMap []struct {
	err  error
	code *kerr.Error
}

// commonErrors suits requests to a partition's leader.
var commonErrors = errorMap{
	{topology.ErrOutcomeUnknown, kerr.RequestTimedOut},
	{topology.ErrUnknownTopic, kerr.UnknownTopicOrPartition},
	{topology.ErrForbidden, kerr.TopicAuthorizationFailed},
	{topology.ErrUnauthenticated, kerr.TopicAuthorizationFailed},
	{topology.ErrNotLeader, kerr.NotLeaderForPartition},
	{topology.ErrGenerationClosed, kerr.NotLeaderForPartition},
	{topology.ErrShuttingDown, kerr.NotLeaderForPartition},
	{topology.ErrUnavailable, kerr.NotLeaderForPartition},
	{topology.ErrDiskFull, kerr.KafkaStorageError},
	{topology.ErrTooLarge, kerr.MessageTooLarge},
	{topology.ErrInvalid, kerr.InvalidRequest},
	{topology.ErrConflict, kerr.InvalidRequest},
	{topology.ErrBusy, kerr.RequestTimedOut},
	{context.DeadlineExceeded, kerr.RequestTimedOut},
	{context.Canceled, kerr.RequestTimedOut},
}

// code returns 0 for nil, the code of a wrapped *kerr.Error, or that of the first match in m and
// then in commonErrors.
func (m errorMap) code(err error) int16 {
	if err == nil {
		return 0
	}
	if explicit, ok := errors.AsType[*kerr.Error](err); ok {
		return explicit.Code
	}
	for _, entries := range [...]errorMap{m, commonErrors} {
		for _, e := range entries {
			if errors.Is(err, e.err) {
				return e.code.Code
			}
		}
	}
	return kerr.UnknownServerError.Code
}

// describe returns the ErrorCode and ErrorMessage fields for err.
func (m errorMap) describe(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	const maxBytes = 1024 // an error may quote its input, and strings have a 16-bit length
	text := err.Error()
	return m.code(err), new(strings.ToValidUTF8(text[:min(len(text), maxBytes)], "?"))
}
