package kafka

import (
	"strconv"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type targetKind uint8

const (
	anyBroker targetKind = iota
	partitionLeader
	groupCoordinator
	txnCoordinator
	namedBroker
)

// target identifies the broker that a client meant a request for.
type target struct {
	kind       targetKind
	name       string // of the topic, group, transactional id or broker
	topicID    uuid.UUID
	partition  int32
	noResponse bool // Produce with acks=0
}

// broker returns false if any broker will do, or this one does not know which.
func (t target) broker(cfg *Config) (topology.Ordinal, bool) {
	switch t.kind {
	case partitionLeader:
		if t.topicID != uuid.Nil {
			t.name = cfg.Cluster.TopicName(t.topicID)
		}
		return cfg.Relay.PartitionLeader(t.name, topology.Partition(t.partition))
	case groupCoordinator:
		return cfg.Relay.GroupCoordinator(t.name)
	case txnCoordinator:
		return cfg.Relay.TxnCoordinator(t.name)
	case namedBroker:
		for _, b := range cfg.Cluster.Brokers() {
			if strconv.Itoa(int(b.Ordinal)) == t.name {
				return b.Ordinal, true
			}
		}
	}
	return 0, false
}

// readTarget reads a request from its client id up to its target. It returns false if prefix ends
// before that.
func readTarget(h header, prefix []byte) (t target, complete bool) {
	req := kmsg.RequestForKey(h.key) // known, or the connection would have closed
	req.SetVersion(h.version)
	r := prefixReader{Reader: kbin.Reader{Src: prefix}}
	clientID := r.string() // never compact
	r.flexible = req.IsFlexible()
	r.skipTags()

	switch v := h.version; kmsg.Key(h.key) {
	case kmsg.Produce:
		if v >= 3 {
			r.string() // transactional id
		}
		acks := r.Int16()
		r.Int32() // timeout
		t = r.firstPartition(false)
		t.noResponse = acks == 0
	case kmsg.Fetch:
		if v < 15 {
			r.Int32() // replica id
		}
		r.Span(13) // wait, sizes and isolation level
		if v >= 7 {
			r.Int32() // session id
			if epoch := r.Int32(); epoch != epochNewSession && epoch != epochNoSession {
				break
			}
		}
		t = r.firstPartition(fetchesByID(v))
	case kmsg.ShareFetch:
		r.string() // group
		r.string() // member
		if r.Int32() == epochNewSession {
			if r.Span(20); v >= 2 { // wait, sizes and counts
				r.Span(2) // acquire mode and IsRenewAck
			}
			t = r.firstPartition(true)
		}
	case kmsg.ListOffsets:
		if r.Int32(); v >= 2 { // replica id
			r.Int8() // isolation level
		}
		t = r.firstPartition(false)
	case kmsg.OffsetForLeaderEpoch:
		if v >= 3 {
			r.Int32() // replica id
		}
		t = r.firstPartition(false)
	case kmsg.DeleteRecords, kmsg.DescribeProducers:
		t = r.firstPartition(false)

	case kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.ConsumerGroupHeartbeat, kmsg.OffsetCommit, kmsg.OffsetDelete,
		kmsg.ShareGroupHeartbeat, kmsg.AlterShareGroupOffsets, kmsg.DeleteShareGroupOffsets:
		t = r.firstName(groupCoordinator, false)
	case kmsg.OffsetFetch:
		t = r.firstName(groupCoordinator, v >= 8)
	case kmsg.DescribeGroups, kmsg.ConsumerGroupDescribe, kmsg.DeleteGroups, kmsg.ShareGroupDescribe, kmsg.DescribeShareGroupOffsets:
		t = r.firstName(groupCoordinator, true)
	case kmsg.ListGroups:
		if clientID == exporterClientID { // one broker must count the turns; see listInTurns
			t = target{kind: groupCoordinator, name: clientID}
		}
	case kmsg.TxnOffsetCommit:
		r.string() // transactional id
		t = r.firstName(groupCoordinator, false)

	case kmsg.InitProducerID, kmsg.AddOffsetsToTxn, kmsg.EndTxn:
		t = r.firstName(txnCoordinator, false)
	case kmsg.AddPartitionsToTxn:
		t = r.firstName(txnCoordinator, v >= 4)
	case kmsg.DescribeTransactions:
		t = r.firstName(txnCoordinator, true)

	case kmsg.DescribeConfigs:
		return r.firstBroker(), true // a long list of topics may go to any broker
	default:
		return t, true
	}
	return t, r.Ok()
}

// prefixReader reads a request or its start, in which a list may be longer than the input.
type prefixReader struct {
	kbin.Reader
	flexible bool
}

// length reads the length of a string, byte slice or list. Null counts as empty.
func (r *prefixReader) length(width int) int {
	switch {
	case r.flexible:
		return max(0, int(r.Uvarint())-1)
	case width == 2:
		return max(0, int(r.Int16()))
	}
	return max(0, int(r.Int32()))
}

func (r *prefixReader) count() int { return r.length(4) }

// string reads null as empty.
func (r *prefixReader) string() string { return string(r.Span(r.length(2))) }

func (r *prefixReader) skipTags() {
	if !r.flexible {
		return
	}
	for n := r.Uvarint(); n > 0 && r.Ok(); n-- {
		r.Uvarint()
		r.Span(int(r.Uvarint()))
	}
}

// firstPartition reads a list of topics, each of which starts with its name or ID and its partitions.
func (r *prefixReader) firstPartition(byID bool) (t target) {
	if r.count() == 0 {
		return t
	}
	if byID {
		t.topicID = r.Uuid()
	} else {
		t.name = r.string()
	}
	if r.count() > 0 {
		t.kind, t.partition = partitionLeader, r.Int32()
	}
	return t
}

// firstName reads a name, or a list whose entries start with one.
func (r *prefixReader) firstName(kind targetKind, list bool) (t target) {
	if list && r.count() == 0 {
		return t
	}
	if t.name = r.string(); t.name != "" {
		t.kind = kind
	}
	return t
}

// firstBroker reads the resources of DescribeConfigs.
func (r *prefixReader) firstBroker() target {
	for n := r.count(); n > 0 && r.Ok(); n-- {
		kind, name := kmsg.ConfigResourceType(r.Int8()), r.string()
		if name != "" && (kind == kmsg.ConfigResourceTypeBroker || kind == kmsg.ConfigResourceTypeBrokerLogger) {
			return target{kind: namedBroker, name: name}
		}
		for keys := r.count(); keys > 0 && r.Ok(); keys-- {
			r.string()
		}
		r.skipTags()
	}
	return target{}
}
