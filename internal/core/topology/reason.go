package topology

import "errors"

// Reasons tell apart errors with the same outcome. HTTP sends them as Skein-Reason, so that no client
// has to read an error's text. They do not survive a call to a peer.
const (
	ReasonTopicExists      = "topic-exists"     // with other settings
	ReasonPartitionLimit   = "partition-limit"  // of the cluster or of a principal
	ReasonNoArchive        = "no-archive"       // tiering needs an object store
	ReasonStoreMismatch    = "store-mismatch"   // the object store is not this cluster's
	ReasonQueueInUse       = "queue-in-use"     // by workers, Kafka members or a webhook
	ReasonStandby          = "standby"          // the queue's jobs run at the source of a link
	ReasonConnectionQuota  = "connection-quota" // of a principal that has logged in
	ReasonAccountsRejected = "accounts-rejected"
	ReasonSchemasRejected  = "schemas-rejected"
)

type reasonError struct {
	error
	reason string
}

func (e reasonError) Unwrap() error { return e.error }

// WithReason returns err, which must not be nil, with a reason for ReasonOf.
func WithReason(reason string, err error) error { return &reasonError{err, reason} }

// ReasonOf returns the first reason in the chain of err, or "".
func ReasonOf(err error) string {
	if e, ok := errors.AsType[*reasonError](err); ok {
		return e.reason
	}
	return ""
}
