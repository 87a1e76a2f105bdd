package deadletter

import "github.com/skeinmq/skein/internal/core/recordbatch"

// headerOnlyQueue names the only queue for which a record is a job.
const headerOnlyQueue = recordbatch.HiddenPrefix + "queue"

// AddressTo makes all other queues pass over the copy of a dead job.
func AddressTo(r *recordbatch.Record, queue string) {
	r.Headers = append(r.Headers, header(headerOnlyQueue, queue))
}

// IsFor reports whether r is a job for the queue, as every record is that has no addressee.
func IsFor(r *recordbatch.Record, queue string) bool {
	addressee, isAddressed := r.Hidden(headerOnlyQueue)
	return !isAddressed || string(addressee) == queue
}
