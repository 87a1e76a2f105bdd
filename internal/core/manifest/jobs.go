package manifest

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Jobs has all queues and schedules of some topics, for a standby (M12).
type Jobs struct {
	Level topology.FeatureLevel `json:"level"`
	// Topics has the ID of each topic that the lists cover. It omits unknown and unreadable topics.
	Topics    map[string]uuid.UUID `json:"topics"`
	Queues    []Queue              `json:"queues,omitempty"`
	Schedules []core.Schedule      `json:"schedules,omitempty"`
}

// Queue is the definition of a queue, with its topics.
type Queue struct {
	topology.Queue
	PushOwner *core.PushOwner `json:"pushOwner,omitempty"`
	Revision  int64           `json:"revision"` // has a meaning only in its own cluster
	// Outdated means that one of its topics was created or has grown, and the queue has yet to notice.
	Outdated bool `json:"outdated,omitempty"`
}

// LedgersRequest selects the partition whose Ledgers a standby copies.
type LedgersRequest struct {
	Topic     string
	TopicID   uuid.UUID
	Partition topology.Partition
	Unless    string // the Digest that the standby has, or empty
	// Standby identifies a standby that accepts a Ledger's Change, or is uuid.Nil. The source remembers
	// what it last sent to it.
	Standby uuid.UUID
}

// Ledgers is the progress of all queues on one partition at one moment (M13).
type Ledgers struct {
	Level  topology.FeatureLevel `json:"level"`
	Queues []Ledger              `json:"queues,omitempty"` // without those that the standby is known to have
	Digest string                `json:"digest"`
	End    topology.Offset       `json:"end"` // the states refer only to lower offsets
	// Idle is how long no worker has held a job or asked for one. It is nil if none is known.
	Idle *topology.Duration `json:"idle,omitempty"`
	// Bytes estimates the size of all whole states.
	Bytes int64 `json:"bytes,omitempty"`
}

// Ledger is the progress of one queue, as either its State or a Change.
type Ledger struct {
	Queue topology.Queue  `json:"queue"`
	State json.RawMessage `json:"state,omitempty"` // as in Offset.Ledger
	// Change applies to the state that LedgersRequest.Unless names.
	Change json.RawMessage `json:"change,omitempty"`
}

// ErrNeverExisted means that the source neither has nor has deleted a mirrored topic or partition.
var ErrNeverExisted = fmt.Errorf("%w: the topic never existed", topology.ErrConflict)

// ErrOtherBase means that a queue is not in the state to which a Ledger's Change applies.
var ErrOtherBase = errors.New("its state differs from the last copy")
