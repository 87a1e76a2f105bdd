package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skeinmq/skein/internal/lag"
)

// Kind is what a record of the offsets topic means.
type Kind uint8

const (
	Ignored       Kind = iota // a record of a known kind with nothing in it for us, but that Group is there if it is set
	Committed                 // a group has stored a position: Group, Topic, Partition, Offset, Timestamp, perhaps TopicID
	CommitRemoved             // a stored position was deleted: Group, Topic, Partition
	Joined                    // the members of a classic group and what each may read: Group, Members
	GroupRemoved              // the group was deleted, or changed between the classic and the new protocol: Group
	MemberJoined              // a member of a group of the new protocol (KIP-848), or new details of it: Group, Members[0]
	MemberLeft                // it has left: Group, Members[0].ID
	Assigned                  // what it reads now: Group, Members[0].ID, Assignment
)

// Record is what was read from one record of the offsets topic. Kind tells which fields are set.
type Record struct {
	Kind       Kind
	Group      string
	Topic      string
	Partition  int32
	Offset     int64
	Timestamp  int64 // ms, by the clock of the group's coordinator
	TopicID    [16]byte
	Members    []lag.Member
	Assignment []AssignedTopic
}

// AssignedTopic are partitions of a topic that the record names by its id.
type AssignedTopic struct {
	ID         [16]byte
	Partitions []int32
}

// Reasons why a record could not be used. The text is the label in the metrics.
var (
	ErrKey          = errors.New("key")           // the key ends early or holds lengths that cannot be
	ErrValue        = errors.New("value")         // the value does
	ErrValueVersion = errors.New("value_version") // written by a newer Kafka in a way that we do not know
)

// Types of keys, the first two bytes of each key. Those above are of share groups (KIP-932) and streams groups (KIP-1071), which hold nothing for
// us: the positions of streams groups are stored with key 1 as well.
const (
	keyCommitOld  = 0
	keyCommit     = 1
	keyGroup      = 2
	keyNewGroup   = 3 // of the protocol of KIP-848, up to 8
	keyNewMember  = 5
	keyAssignment = 8
)

// Decode reads a record of the offsets topic. The layouts are those of Apache Kafka 0.9 to 4.4; integers are big-endian. An empty value is a
// tombstone. No length is trusted before that many bytes are there, so a record costs at most a small multiple of its own size. The result does
// not alias key or value. Errors: [ErrKey], [ErrValue], [ErrValueVersion].
func Decode(key, value []byte) (Record, error) {
	k := kbin.Reader{Src: key}
	kind := k.Int16()
	var r Record
	var decodeValue func(*Record, []byte) error
	switch kind { // r starts as the meaning of a tombstone
	case keyCommitOld, keyCommit:
		r, decodeValue = Record{Kind: CommitRemoved, Group: k.String(), Topic: k.String(), Partition: k.Int32()}, decodeCommit
	case keyGroup:
		r, decodeValue = Record{Kind: GroupRemoved, Group: k.String()}, decodeGroup
	case keyNewGroup:
		if r.Group = k.String(); len(value) == 0 {
			r.Kind = GroupRemoved
		}
	case keyNewMember:
		r, decodeValue = Record{Kind: MemberLeft, Group: k.String(), Members: []lag.Member{{ID: k.String()}}}, decodeMember
	case keyAssignment:
		r, decodeValue = Record{Kind: Assigned, Group: k.String(), Members: []lag.Member{{ID: k.String()}}}, decodeAssignment
	}
	if !k.Ok() || kind < 0 || r.Partition < 0 {
		return Record{}, ErrKey
	}
	if decodeValue == nil || len(value) == 0 {
		return r, nil
	}
	v := kbin.Reader{Src: value}
	if version := v.Int16(); version < 0 || version > maxClassicVersion || kind > keyGroup && version != 0 {
		return Record{}, ErrValueVersion
	}
	if err := decodeValue(&r, value); err != nil {
		return Record{}, ErrValue
	}
	return r, nil
}

// maxClassicVersion is the newest known version of commit and classic group values.
const maxClassicVersion = 4

func decodeCommit(r *Record, value []byte) error {
	var v kmsg.OffsetCommitValue
	if v.UnsafeReadFrom(value) != nil || v.Offset < 0 {
		return ErrValue
	}
	r.Kind, r.Offset, r.Timestamp, r.TopicID = Committed, v.Offset, v.CommitTimestamp, v.TopicID
	return nil
}

// decodeGroup decodes a classic group. It ignores other protocol types, such as Kafka Connect.
func decodeGroup(r *Record, value []byte) error {
	var v kmsg.GroupMetadataValue
	if err := v.ReadFrom(value); err != nil {
		return err
	}
	r.Kind = Joined
	if v.ProtocolType != "consumer" {
		if v.ProtocolType != "" {
			*r = Record{}
		}
		return nil
	}
	for _, m := range v.Members {
		partitions, err := decodeClassicAssignment(m.Assignment)
		if err != nil {
			return err
		}
		r.Members = append(r.Members, lag.Member{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, Partitions: partitions})
	}
	return nil
}

// decodeClassicAssignment decodes a member's assignment, which is empty during a rebalance. Clients
// write these bytes, so unlike kmsg it rejects negative counts and does not require the user data.
//
//	version:2 | topics:4 x (name:string | partitions:4 x partition:4) | user data
func decodeClassicAssignment(b []byte) (topics []lag.TopicPartitions, err error) {
	if len(b) == 0 {
		return nil, nil
	}
	v := kbin.Reader{Src: b}
	v.Int16()
	n := v.ArrayLen()
	for ; n > 0 && err == nil; n-- {
		t := lag.TopicPartitions{Topic: v.String()}
		t.Partitions, err = decodePartitions(&v, v.ArrayLen())
		topics = append(topics, t)
	}
	if n < 0 || err != nil {
		return nil, ErrValue
	}
	return topics, v.Complete()
}

// decodeMember decodes the start of a KIP-848 member record, for which kmsg has no type.
//
//	version:2 | instance:string | rack:string | client id:string | host:string | ...
func decodeMember(r *Record, value []byte) error {
	v := kbin.Reader{Src: value}
	v.Int16()
	v.CompactNullableString()
	v.CompactNullableString()
	r.Kind, r.Members[0].ClientID, r.Members[0].Host = MemberJoined, v.CompactString(), v.CompactString()
	return v.Complete()
}

// decodeAssignment decodes the start of a KIP-848 current assignment.
//
//	version:2 | epoch:4 | previous epoch:4 | state:1 | topics x (id:16 | partitions | tags) | ...
func decodeAssignment(r *Record, value []byte) (err error) {
	v := kbin.Reader{Src: value}
	v.Span(2 + 4 + 4 + 1)
	n := v.CompactArrayLen()
	for ; n > 0 && err == nil; n-- {
		t := AssignedTopic{ID: v.Uuid()}
		t.Partitions, err = decodePartitions(&v, v.CompactArrayLen())
		for tags := v.Uvarint(); tags > 0 && v.Ok(); tags-- {
			v.Uvarint()
			v.Span(int(v.Uvarint()))
		}
		r.Assignment = append(r.Assignment, t)
	}
	if n < 0 || err != nil {
		return ErrValue
	}
	return v.Complete()
}

// decodePartitions reads n partition numbers. kbin has already bounded n by the input length.
func decodePartitions(v *kbin.Reader, n int32) ([]int32, error) {
	if n < 0 {
		return nil, ErrValue
	}
	partitions := make([]int32, n)
	for i := range partitions {
		if partitions[i] = v.Int32(); partitions[i] < 0 {
			return nil, ErrValue
		}
	}
	return partitions, v.Complete()
}
