package groupmachine

import (
	"cmp"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A group whose consumers field is set uses the consumer protocol (KIP-848). Its own membership is
// then empty, and its offsets, owners and expiry work as for any group.

// ConsumerHeartbeat adds, updates or removes a member of the consumer protocol. The first such
// member creates the group or converts it (K9).
func (m *Machine) ConsumerHeartbeat(now time.Time, principal string, r core.ConsumerHeartbeat, match consumergroup.Match, reply Reply[core.ConsumerAssignment]) {
	result, err := m.consumerHeartbeat(now, principal, &r, match)
	hold(m, reply)(result, err)
}

func (m *Machine) consumerHeartbeat(now time.Time, principal string, r *core.ConsumerHeartbeat, match consumergroup.Match) (result core.ConsumerAssignment, err error) {
	r.ClientID = truncateClientID(r.ClientID)
	g, owner := m.groups[r.Group], ownerName(principal, r.ClientHost, r.ClientID)
	if g == nil {
		g = m.newGroup(r.Group)
	}
	consumers := g.consumers
	switch {
	case consumers != nil:
	case r.Epoch != 0:
		return result, fmt.Errorf("%w: no group of the consumer protocol has this id", topology.ErrUnknownGroup)
	case !m.Has(r.Group) && !m.admits(g, owner, groupOverhead+len(r.Group), false):
		return result, core.ErrGroupFull
	default:
		if consumers, err = g.toConsumers(now); err != nil {
			return result, err
		}
	}
	if r.MemberID == "" {
		r.MemberID = m.cfg.NewID()
	}
	result, err = consumers.Heartbeat(now, r, match, g.admit(principal))
	result.HeartbeatInterval = g.config.HeartbeatInterval()
	if consumers != g.consumers {
		if err != nil {
			return result, err
		}
		g.install(now, consumers)
	}
	if err == nil && r.Epoch == 0 {
		g.usedBy(owner, false)
	}
	g.saveConsumers(now)
	return result, err
}

// Regex returns the regular expression that a member subscribes to, or "".
func (m *Machine) Regex(name, memberID string) string { return m.consumers(name).Regex(memberID) }

// consumers returns nil unless the named group uses the consumer protocol.
func (m *Machine) consumers(name string) *consumergroup.Group {
	if g := m.groups[name]; g != nil {
		return g.consumers
	}
	return nil
}

func (g *group) newConsumers(epoch int32) *consumergroup.Group {
	cfg := &g.machine.cfg
	return consumergroup.New(consumergroup.Config{
		Lookup: cfg.LookUpTopic, TopicDeleted: cfg.TopicDeleted, SessionTimeout: func() time.Duration { return g.config.SessionTimeout() },
	}, epoch)
}

// admit returns a check of growth, which charges the members to principal if it passes.
func (g *group) admit(principal string) consumergroup.Admit {
	return func(bytes int) bool {
		growth := bytes - g.memberBytes
		ok := g.machine.admitsMembers(g, principal, growth)
		if ok && growth > 0 {
			g.MemberOwner = principal
		}
		return ok
	}
}

// saveConsumers follows every operation on g.consumers.
func (g *group) saveConsumers(now time.Time) {
	if g.consumers.IsAllClassic() {
		g.toClassic(now)
		return
	}
	if change := g.consumers.TakeChange(); change != nil {
		g.Updated = now.UnixMilli()
		g.recount()
		g.machine.queue(record{Group: g.name, Consumers: &consumersChange{change, g.Updated}})
	}
	if next := g.consumers.NextTick(); !next.IsZero() {
		g.machine.schedule(g, next)
	}
}

// consumersChange is the stored encoding of a change to group.consumers.
type consumersChange struct {
	*consumergroup.Change
	Updated int64 `json:"updated"` // Unix ms
}

func (g *group) applyConsumers(c *consumersChange) {
	if c.Change != nil && c.Complete {
		g.membership, g.consumers = membership{State: core.GroupEmpty}, g.newConsumers(0)
	}
	if c.Change != nil && g.consumers != nil { // nil if a repeated batch later converts the group
		g.consumers.Apply(c.Change)
		g.Updated = c.Updated
	}
	g.recount()
}

// describeConsumers also encodes each subscription and assignment as the classic protocol does.
func (g *group) describeConsumers() (members []core.KafkaMember) {
	for _, mb := range g.consumers.Members() {
		d := g.consumers.Describe(mb)
		d.Metadata, d.Assignment = encodeSubscription(d.Consumer.Subscribed), encodeAssignment(nil, d.Consumer.Assigned)
		members = append(members, d)
	}
	return members
}

// checkConsumerCommit accepts or rejects all offsets of a member's commit together.
func (g *group) checkConsumerCommit(s core.KafkaSession, offsets []Offset) error {
	if s.Generation < 0 && !g.consumers.HasMembers() {
		return nil
	}
	if s.Legacy && g.consumers.IsConsumerMember(s.MemberID) {
		return core.ErrLegacyCommit
	}
	if len(offsets) == 0 {
		return g.consumers.CheckEpoch(s.MemberID, s.Generation)
	}
	var err error
	for _, o := range offsets {
		err = cmp.Or(err, g.consumers.CheckCommit(s, o.TopicID, int32(o.Index)))
	}
	return err
}

// GroupConfig replies with the config of a group, which need not exist.
func (m *Machine) GroupConfig(name string, reply Reply[core.KafkaGroupConfig]) {
	hold(m, reply)(cmp.Or(m.groups[name], &group{}).config, nil)
}

// AlterGroupConfig changes the config of a group, which it creates if necessary.
func (m *Machine) AlterGroupConfig(now time.Time, principal, name string, patch core.KafkaGroupConfigPatch, reply Reply[struct{}]) {
	g := cmp.Or(m.groups[name], &group{})
	config, err := patch.Apply(g.config)
	switch {
	case err != nil || patch.ValidateOnly || config == g.config:
	case !m.Has(name) && !m.admits(g, principal, groupOverhead+len(name), false):
		err = fmt.Errorf("%w: %v (kafka-group-memory)", topology.ErrBusy, core.ErrGroupFull)
	default:
		g = m.ensure(name)
		g.usedBy(principal, false)
		m.write(record{Group: name, Config: &storedConfig{config, now.UnixMilli()}})
		if g.consumers != nil {
			g.tick(now) // sessions may be shorter
		}
	}
	hold(m, reply)(struct{}{}, err)
}

// storedConfig is the stored encoding of group.config.
type storedConfig struct {
	core.KafkaGroupConfig
	Updated int64 `json:"updated"` // Unix ms
}
