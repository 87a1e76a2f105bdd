package core

import (
	"cmp"
	"context"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Offsets commits the progress of consumer groups.
type Offsets interface {
	// Commit durably commits delivered records. It returns the partitions, as "topic/partition",
	// that the consumer no longer holds, and an error if that is all of them.
	Commit(ctx context.Context, c Caller, r CommitRequest) (rejected []string, err error)
	// Nack durably schedules delivered records for redelivery.
	Nack(ctx context.Context, c Caller, consumer Consumer, r NackRequest) error
}

// CommitRequest commits the response that Ack refers to, or a part of it.
type CommitRequest struct {
	Consumer Consumer
	Ack      Ack
	Part     PartialCommit
}

// Ack states which earlier responses a poll or commit acknowledges.
type Ack struct {
	Kind AckKind
	ID   string // for AckID
	// Prefetched holds the newest poll id that the client has from each broker. Uncommitted
	// responses up to those stay open, and reading continues after them.
	Prefetched []string
}

// AckKind selects the response that an Ack refers to.
type AckKind uint8

// Kinds of Ack.
const (
	AckLast AckKind = iota // the request has no ack; see Caller.ImplicitAcks
	AckNone                // commit nothing; redeliver unacknowledged records
	AckID                  // commit the open responses up to Ack.ID
)

// AckResult reports the effect of an Ack.
type AckResult string

// Ack results.
const (
	AckCommitted AckResult = "committed"
	AckPartial   AckResult = "partial"  // some partitions were revoked; their records are redelivered
	AckRepeated  AckResult = "repeated" // already committed
	AckUnknown   AckResult = "unknown"  // not an open response; nothing was committed
)

// PartialCommit commits the records below each of Offsets. If Records is nil, that includes
// redelivered records. Otherwise only the redelivered records that it lists are committed.
type PartialCommit struct {
	Offsets []PartitionOffset `json:"positions"`
	Records []PartitionOffset `json:"records"`
	// Release gives back the delivered records from each offset on. It excludes the other fields.
	Release []PartitionOffset `json:"release,omitempty"`
	// Check only reports which partitions of the response are revoked. It excludes the other fields.
	Check bool `json:"check,omitempty"`
}

// IsWhole reports whether p is empty, and so stands for the whole response.
func (p *PartialCommit) IsWhole() bool {
	return len(p.Offsets) == 0 && len(p.Records) == 0 && len(p.Release) == 0 && !p.Check
}

// PartitionOffset is an offset in a partition.
type PartitionOffset struct {
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
}

// NackRequest schedules records of an unacknowledged response for redelivery.
type NackRequest struct {
	Ack     string       `json:"ack,omitempty"`     // poll id; "" for the last response
	Records []NackRecord `json:"records,omitempty"` // empty for the whole response
	Delay   string       `json:"delay,omitempty"`   // "" for the group's retry delay
	Reason  string       `json:"reason,omitempty"`
	Dead    bool         `json:"dead,omitempty"` // use up the remaining deliveries

	// With Dead, these describe the failure in the dead letter. Both are optional.
	Attempts int               `json:"-"` // including those that the consumer made by itself
	Failure  *topology.Failure `json:"-"`
}

// NackRecord identifies one record of a NackRequest.
type NackRecord struct {
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
	Delay     string             `json:"delay,omitempty"`  // "" for that of the request
	Reason    string             `json:"reason,omitempty"` // likewise
}

// MaxNackReason is the maximum size of a nack reason in bytes.
const MaxNackReason = 1024

// Validate checks the delays and reasons of r.
func (r *NackRequest) Validate() error {
	err := checkNack(r.Delay, r.Reason)
	for _, record := range r.Records {
		err = cmp.Or(err, checkNack(record.Delay, record.Reason))
	}
	return err
}

func checkNack(delay, reason string) error {
	if _, _, err := ParseNackDelay(delay); err != nil {
		return err
	}
	if len(reason) > MaxNackReason || !utf8.ValidString(reason) {
		return fmt.Errorf("%w nack: reason is %d bytes long; must be valid UTF-8 of at most %d bytes", topology.ErrInvalid, len(reason), MaxNackReason)
	}
	return nil
}

// ParseNackDelay parses a retry delay. given is false if v is empty.
func ParseNackDelay(v string) (d time.Duration, given bool, err error) {
	if v == "" {
		return 0, false, nil
	}
	if d, err = units.ParseDurationOrMillis(v); err != nil {
		return 0, false, fmt.Errorf("%w nack delay: %w", topology.ErrInvalid, err)
	}
	if d < 0 {
		return 0, false, fmt.Errorf("%w nack delay %.100q: must not be negative", topology.ErrInvalid, v)
	}
	if d > time.Duration(topology.MaxRetryDelay) {
		return 0, false, fmt.Errorf("%w nack delay %q: must be at most %s", topology.ErrInvalid, v, topology.MaxRetryDelay)
	}
	return d, true, nil
}
