package consumergroup

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// Summary describes the group without its name and members.
func (g *Group) Summary() core.KafkaGroup {
	d := core.KafkaGroup{Type: core.ConsumerGroup, State: core.GroupEmpty, Generation: g.epoch, ProtocolType: "consumer", Protocol: g.assignor()}
	g.plan()
	for _, mb := range g.members {
		if d.State = core.GroupStable; !g.isReconciled(mb) || mb.Away {
			d.State = core.GroupReconciling
			break
		}
	}
	return d
}

// Describe describes a member.
func (g *Group) Describe(mb *Member) core.KafkaMember {
	g.plan()
	details := &core.ConsumerMember{
		Epoch: mb.Epoch, Rack: mb.Rack, Topics: mb.Topics, Regex: mb.Regex, Subscribed: mb.subscribed(),
		Assigned: slices.Concat(mb.Assigned, mb.Revoking).sorted().ByTopic(), Target: mb.target.ByTopic(), Classic: mb.Classic != nil,
	}
	if mb.Away {
		details.Epoch = core.LeaveTemporarily
	}
	return core.KafkaMember{
		KafkaIdentity: core.KafkaIdentity{MemberID: mb.ID, InstanceID: mb.InstanceID}, ClientID: mb.ClientID, ClientHost: mb.ClientHost,
		Joined: time.UnixMilli(mb.Joined), LastSeen: mb.lastSeen, Consumer: details,
	}
}
