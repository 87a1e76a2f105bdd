package groupmachine

import (
	"cmp"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A group changes protocol while it runs (K9). It uses the consumer protocol from the moment that a
// member of that protocol joins until only classic members remain. One record stores each conversion.

// toConsumers returns a consumer group with the members and assignments of g, which it leaves unchanged.
func (g *group) toConsumers(now time.Time) (*consumergroup.Group, error) {
	var members []consumergroup.Adopted
	for _, mb := range g.Members {
		metadata, supported := mb.metadata(g.Protocol)
		if !supported { // the first rebalance has not chosen one
			metadata = mb.Protocols[0].Metadata
		}
		sub, ok := decodeSubscription(g.ProtocolType, metadata)
		assigned, plain := decodeAssignment(mb.Assignment)
		if !ok || !plain {
			return nil, fmt.Errorf("%w: a classic group cannot change protocol while it has a custom assignor or protocol type; stop its members first", topology.ErrUnknownGroup)
		}
		members = append(members, consumergroup.Adopted{Settings: mb.settings(sub), Joined: mb.Joined, Assigned: assigned, Owned: sub.owned})
	}
	consumers := g.newConsumers(max(g.Generation, initialEpoch))
	consumers.Adopt(now, members)
	return consumers, nil
}

// initialEpoch is Kafka's epoch of a consumer group before its first member.
const initialEpoch = 1

func (mb *member) settings(sub subscription) consumergroup.Settings {
	return consumergroup.Settings{
		ID: mb.ID, InstanceID: mb.InstanceID, ClientID: mb.ClientID, ClientHost: mb.ClientHost, RebalanceTimeout: mb.RebalanceTimeout,
		Topics: consumergroup.TopicSet(sub.topics), Classic: &consumergroup.Classic{SessionTimeout: mb.SessionTimeout, Protocols: mb.Protocols},
	}
}

// install replaces the classic state of g, which may be new, with the result of toConsumers.
func (g *group) install(now time.Time, consumers *consumergroup.Group) {
	for _, mb := range g.Members {
		mb.failWaiting(core.ErrRebalancing)
	}
	g.machine.groups[g.name] = g
	g.membership = membership{State: core.GroupEmpty, Updated: now.UnixMilli()}
	g.consumers, g.invited, g.gatherUntil = consumers, nil, time.Time{}
	g.recount()
	consumers.TakeChange()
	g.machine.queue(g.membershipRecord())
}

// toClassic converts a consumer group that has no members of that protocol. The rebalance that
// follows lets the members' own assignor take over.
func (g *group) toClassic(now time.Time) {
	g.membership = membership{State: core.GroupEmpty, Generation: g.consumers.Epoch(), ProtocolType: consumerProtocol}
	for _, c := range g.consumers.Members() {
		mb := &member{
			ID: c.ID, InstanceID: c.InstanceID, ClientID: c.ClientID, ClientHost: c.ClientHost, Joined: c.Joined,
			SessionTimeout: c.Classic.SessionTimeout, RebalanceTimeout: c.RebalanceTimeout, Protocols: c.Classic.Protocols,
			Assignment: encodeAssignment(c.Classic.Protocols[0].Metadata, c.Assigned.ByTopic()),
		}
		g.Members = append(g.Members, mb)
		g.touch(now, mb)
	}
	if g.consumers = nil; len(g.Members) > 0 {
		g.Protocol = g.electProtocol()
		g.prepareRebalance(now)
	}
	g.save(now)
}

// maxMemberID exceeds the length of every member id that Join issues.
const maxMemberID = 512

// joinConsumers serves the join of a classic member in a consumer group.
func (g *group) joinConsumers(now time.Time, principal string, r *core.KafkaJoin) (core.KafkaJoined, error) {
	if err := checkJoinRequest(r); err != nil {
		return core.KafkaJoined{}, err
	}
	if !g.consumers.Supports(r.Protocols) {
		return core.KafkaJoined{}, core.ErrInconsistentProtocol
	}
	sub, ok := decodeSubscription(r.ProtocolType, r.Protocols[0].Metadata)
	if !ok {
		return core.KafkaJoined{}, core.ErrInconsistentProtocol
	}
	if len(r.MemberID) > maxMemberID || !utf8.ValidString(r.MemberID) {
		return core.KafkaJoined{}, core.ErrUnknownMember
	}
	mb := member{ID: r.MemberID, InstanceID: r.InstanceID}
	if mb.update(r); mb.ID == "" {
		if mb.ID = g.machine.newMemberID(r); r.RequireMemberID && r.InstanceID == "" {
			return core.KafkaJoined{MemberID: mb.ID}, core.ErrMemberIDRequired // any id may join later
		}
	}
	generation, err := g.consumers.Join(now, mb.settings(sub), r.MemberID == "", sub.owned, g.admit(principal))
	g.saveConsumers(now)
	return core.KafkaJoined{MemberID: mb.ID, Generation: generation, ProtocolType: consumerProtocol, Protocol: r.Protocols[0].Name}, err
}

// syncConsumers serves the sync of a classic member in a consumer group.
func (g *group) syncConsumers(now time.Time, r *core.KafkaSync) (core.KafkaSynced, error) {
	mb, err := g.consumers.Sync(now, r.KafkaSession, r.Protocol)
	if err == nil && cmp.Or(r.ProtocolType, consumerProtocol) != consumerProtocol {
		err = core.ErrInconsistentProtocol
	}
	if g.saveConsumers(now); err != nil {
		return core.KafkaSynced{}, err
	}
	first := mb.Classic.Protocols[0]
	return core.KafkaSynced{ProtocolType: consumerProtocol, Protocol: first.Name, Assignment: encodeAssignment(first.Metadata, mb.Assigned.ByTopic())}, nil
}
