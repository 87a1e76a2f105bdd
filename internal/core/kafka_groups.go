package core

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// KafkaGroups coordinates groups of Kafka's classic and consumer protocols. Operations on a group
// must reach its coordinator; other brokers return topology.ErrNotLeader. topology.ErrUnavailable
// means that the coordinator cannot serve now, and leaves the outcome of a change unknown.
type KafkaGroups interface {
	FindCoordinator(ctx context.Context, c Caller, group string) (topology.Ordinal, error)
	// Join waits for the next generation. With ErrMemberIDRequired, the result holds the id to use.
	Join(ctx context.Context, c Caller, r KafkaJoin) (KafkaJoined, error)
	// Sync waits for the member's assignment.
	Sync(ctx context.Context, c Caller, r KafkaSync) (KafkaSynced, error)
	Heartbeat(ctx context.Context, c Caller, s KafkaSession) error
	// Leave removes members, and returns one result for each.
	Leave(ctx context.Context, c Caller, group string, members []KafkaIdentity) ([]error, error)
	ConsumerHeartbeat(ctx context.Context, c Caller, r ConsumerHeartbeat) (ConsumerAssignment, error)

	// CommitOffsets, FetchOffsets and DeleteOffsets report the failure of a single entry in its
	// Err field, and skip entries in which it is already set.
	CommitOffsets(ctx context.Context, c Caller, s KafkaSession, offsets []KafkaOffset) error
	// CommitTxnOffsets is like CommitOffsets, but the offsets wait for the transaction's marker (X9).
	// The transaction must have registered the group after c.Received.
	CommitTxnOffsets(ctx context.Context, c Caller, s KafkaSession, txn KafkaTxn, offsets []KafkaOffset) error
	// FetchOffsets fills in the committed offsets, or -1. A nil list selects all, sorted.
	FetchOffsets(ctx context.Context, c Caller, q KafkaOffsetQuery, offsets []KafkaOffset) ([]KafkaOffset, error)
	DeleteOffsets(ctx context.Context, c Caller, group string, offsets []KafkaOffset) error

	// ListGroups returns the groups that this broker coordinates, without their members.
	ListGroups(ctx context.Context, c Caller) ([]KafkaGroup, error)
	// Describe reports an unknown group as GroupDead.
	Describe(ctx context.Context, c Caller, group string) (KafkaGroup, error)
	Delete(ctx context.Context, c Caller, group string) error

	// GroupConfig and AlterGroupConfig work on any broker, and for a group that does not exist yet.
	GroupConfig(ctx context.Context, c Caller, group string) (KafkaGroupConfig, error)
	AlterGroupConfig(ctx context.Context, c Caller, group string, patch KafkaGroupConfigPatch) error
}

// KafkaGroupError is an error that a group protocol defines.
type KafkaGroupError string

// Error implements error.
func (e KafkaGroupError) Error() string { return string(e) }

// Errors of KafkaGroups.
const (
	ErrInvalidGroupID       KafkaGroupError = "invalid group id"
	ErrSessionTimeout       KafkaGroupError = "session timeout is out of range"
	ErrInconsistentProtocol KafkaGroupError = "the group uses a different protocol"
	ErrMemberIDRequired     KafkaGroupError = "the member must rejoin with its assigned id"
	ErrUnknownMember        KafkaGroupError = "unknown member id"
	ErrFencedInstance       KafkaGroupError = "another member has taken over the instance id"
	ErrIllegalGeneration    KafkaGroupError = "the group is in another generation"
	ErrRebalancing          KafkaGroupError = "the group is rebalancing"
	ErrGroupNotEmpty        KafkaGroupError = "the group has members"
	ErrSubscribed           KafkaGroupError = "the group subscribes to the topic"
	ErrMetadataTooLarge     KafkaGroupError = "offset metadata is too large"
	ErrGroupFull            KafkaGroupError = "the group or its coordinator has reached its size limit"
	ErrOffsetsFull          KafkaGroupError = "the coordinator has no capacity for more offsets"
	ErrUnstableOffset       KafkaGroupError = "an open transaction has an offset for the partition"
	ErrTxnEnded             KafkaGroupError = "the transaction has ended"
)

// KafkaGroupState is a group's state, as Kafka spells it.
type KafkaGroupState string

// States of a Kafka group.
const (
	GroupEmpty       KafkaGroupState = "Empty"
	GroupPreparing   KafkaGroupState = "PreparingRebalance"  // waiting for members to join
	GroupCompleting  KafkaGroupState = "CompletingRebalance" // waiting for the leader's assignment
	GroupReconciling KafkaGroupState = "Reconciling"         // a member of a ConsumerGroup is not at its target
	GroupStable      KafkaGroupState = "Stable"
	GroupDead        KafkaGroupState = "Dead"
)

// KafkaGroupType names a group's protocol, as Kafka spells it.
type KafkaGroupType string

// Types of a Kafka group. A ConsumerGroup can also have classic members.
const (
	ClassicGroup  KafkaGroupType = "classic"
	ConsumerGroup KafkaGroupType = "consumer"
)

// KafkaIdentity identifies a member. Only static members have an InstanceID.
type KafkaIdentity struct {
	MemberID   string
	InstanceID string
}

// KafkaSession is a client's claim to membership in a generation. A client that commits without
// being a member has generation -1 and no identity.
type KafkaSession struct {
	KafkaIdentity
	Group      string
	Generation int32 // in a ConsumerGroup, the member's epoch
	Legacy     bool  // the request predates member epochs
	// ClientID and ClientHost are set for a commit, to tell anonymous clients apart.
	ClientID, ClientHost string
}

// KafkaProtocol is an assignment strategy that a member supports. Metadata is opaque.
type KafkaProtocol struct {
	Name     string `json:"name"`
	Metadata []byte `json:"metadata"`
}

// KafkaJoin is a request to join a group. A new member has no MemberID.
type KafkaJoin struct {
	KafkaIdentity
	Group                            string
	ClientID, ClientHost             string
	SessionTimeout, RebalanceTimeout time.Duration
	ProtocolType                     string
	Protocols                        []KafkaProtocol // most preferred first
	RequireMemberID                  bool            // the client understands ErrMemberIDRequired
	CanSkipAssignment                bool            // the client understands SkipAssignment
}

// KafkaJoined describes a generation to one member.
type KafkaJoined struct {
	MemberID, Leader       string
	Generation             int32
	ProtocolType, Protocol string
	Members                []KafkaMember // for the leader only
	SkipAssignment         bool          // the generation already has its assignment
}

// KafkaSync requests a member's assignment.
type KafkaSync struct {
	KafkaSession
	ProtocolType, Protocol string            // checked unless empty
	Assignments            map[string][]byte // by member id; from the leader only
}

// KafkaSynced is a member's assignment.
type KafkaSynced struct {
	ProtocolType, Protocol string
	Assignment             []byte
}

// KafkaOffset is a committed offset.
type KafkaOffset struct {
	Topic       string
	Partition   topology.Partition
	Offset      topology.Offset
	LeaderEpoch int32
	Metadata    string
	Err         error
}

// KafkaOffsetQuery selects the group of FetchOffsets.
type KafkaOffsetQuery struct {
	Group         string
	RequireStable bool // fail partitions that have a pending offset with ErrUnstableOffset
	// A ConsumerGroup checks MemberID and Epoch if MemberID is set.
	MemberID string
	Epoch    int32
}

// KafkaTxn identifies a transaction.
type KafkaTxn struct {
	TransactionalID string
	ProducerID      int64
	Number          TxnNumber
}

// KafkaGroup describes a group.
type KafkaGroup struct {
	Name                   string
	Type                   KafkaGroupType
	State                  KafkaGroupState
	Generation             int32
	ProtocolType, Protocol string
	Members                []KafkaMember
}

// KafkaMember describes a member. Its slices must not be modified.
type KafkaMember struct {
	KafkaIdentity
	ClientID, ClientHost string
	Metadata, Assignment []byte
	Joined, LastSeen     time.Time
	Consumer             *ConsumerMember // nil in a ClassicGroup
}

// CheckKafkaGroupID returns ErrInvalidGroupID if Kafka clients may not use the name.
func CheckKafkaGroupID(group string) error {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidGroupID, err)
	}
	return nil
}
