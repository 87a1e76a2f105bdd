package groupmachine

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxClientID is the length in bytes to which a member's client id is truncated.
const maxClientID = 255

func truncateClientID(id string) string {
	return strings.ToValidUTF8(id[:min(len(id), maxClientID)], "?")
}

func (m *Machine) newMemberID(r *core.KafkaJoin) string {
	return cmp.Or(r.InstanceID, r.ClientID) + "-" + m.cfg.NewID()
}

// Join adds or updates a member, and replies when the member has a generation.
func (m *Machine) Join(now time.Time, principal string, r core.KafkaJoin, reply Reply[core.KafkaJoined]) {
	reply = hold(m, reply)
	if r.ClientID = truncateClientID(r.ClientID); m.consumers(r.Group).HasMembers() {
		reply(m.groups[r.Group].joinConsumers(now, principal, &r))
		return
	}
	mb, growth, err := m.checkJoin(principal, &r)
	if err != nil {
		reply(core.KafkaJoined{}, err)
		return
	}
	g := m.ensure(r.Group)
	if g.consumers != nil {
		g.toClassic(now)
	}
	if g.usedBy(ownerName(principal, r.ClientHost, r.ClientID), false); growth > 0 {
		g.MemberOwner = principal
	}
	defer g.recount()
	id := r.MemberID
	if id == "" {
		id = m.newMemberID(&r)
	}
	switch {
	case r.KafkaIdentity == core.KafkaIdentity{} && r.RequireMemberID:
		if g.invited == nil {
			g.invited = map[string]time.Time{}
		}
		g.invited[id] = now.Add(r.SessionTimeout)
		g.schedule(now, g.invited[id])
		reply(core.KafkaJoined{MemberID: id}, core.ErrMemberIDRequired)
		return

	case mb == nil: // a new member
		delete(g.invited, id)
		mb = &member{ID: id, InstanceID: r.InstanceID, Joined: now.UnixMilli()}
		g.Members, g.ProtocolType = append(g.Members, mb), r.ProtocolType
		if g.State == core.GroupEmpty || now.Before(g.gatherUntil) {
			g.gatherUntil = now.Add(m.cfg.InitialDelay)
			g.schedule(now, g.gatherUntil)
		}

	case r.MemberID == "": // a static member has restarted
		if joined, ok := g.replace(now, mb, id, &r); ok {
			reply(joined, nil)
			return
		}

	case mb.hasProtocols(r.Protocols) && (g.State == core.GroupCompleting || g.State == core.GroupStable && id != g.Leader):
		// The member missed a response. A stable group's leader instead rejoins to reassign.
		g.touch(now, mb)
		reply(g.joined(mb), nil)
		return
	}
	mb.failWaiting(core.ErrRebalancing) // superseded by this request
	mb.update(&r)
	mb.join = reply
	g.touch(now, mb)
	if g.State != core.GroupPreparing {
		g.prepareRebalance(now)
	}
	g.tryCompleteJoin(now)
}

// checkJoinRequest makes the checks that do not depend on the group.
func checkJoinRequest(r *core.KafkaJoin) error {
	if r.SessionTimeout < MinSessionTimeout || r.SessionTimeout > MaxSessionTimeout {
		return core.ErrSessionTimeout
	}
	if len(r.Protocols) > maxProtocols {
		return fmt.Errorf("%w join: more than %d protocols", topology.ErrInvalid, maxProtocols)
	}
	names := []string{r.InstanceID, r.ProtocolType}
	for _, p := range r.Protocols {
		names = append(names, p.Name)
	}
	for _, name := range names {
		if err := topology.CheckName("instance id or protocol name", name); name != "" && err != nil {
			return err
		}
	}
	return nil
}

// checkJoin validates r and returns the member that it updates or replaces, or nil for a new one.
// growth is the change in the group's memberBytes.
func (m *Machine) checkJoin(principal string, r *core.KafkaJoin) (_ *member, growth int, _ error) {
	g := cmp.Or(m.groups[r.Group], &group{name: r.Group})
	switch err := checkJoinRequest(r); {
	case err != nil:
		return nil, 0, err
	case r.MemberID != "" && !m.Has(r.Group):
		return nil, 0, core.ErrUnknownMember
	case r.ProtocolType == "", len(g.Members) > 0 && r.ProtocolType != g.ProtocolType, !slices.ContainsFunc(r.Protocols, g.allSupport):
		return nil, 0, core.ErrInconsistentProtocol
	}
	mb := g.find(r.KafkaIdentity)
	_, invited := g.invited[r.MemberID]
	if r.MemberID != "" && (!invited || r.InstanceID != "") {
		if _, err := g.identify(r.KafkaIdentity); err != nil {
			return nil, 0, err
		}
	}
	growth = settingsSize(r.ClientID, r.InstanceID, r.Protocols)
	if mb != nil {
		growth -= mb.size() - len(mb.Assignment)
	} else if invited {
		growth -= memberOverhead
	}
	if mb == nil && !invited && len(g.Members)+len(g.invited) >= maxMembers || !m.admitsMembers(g, principal, growth) ||
		!m.Has(r.Group) && !m.admits(g, ownerName(principal, r.ClientHost, r.ClientID), groupOverhead+len(r.Group), false) {
		return nil, 0, core.ErrGroupFull
	}
	return mb, growth, nil
}

// replace gives a static member a new id, which fences its previous process. ok reports that the
// member resumes its assignment without a rebalance.
func (g *group) replace(now time.Time, mb *member, id string, r *core.KafkaJoin) (_ core.KafkaJoined, ok bool) {
	mb.failWaiting(core.ErrFencedInstance)
	formerLeader := g.Leader
	if g.Leader == mb.ID {
		g.Leader = id
	}
	mb.ID = id
	mb.update(r)
	if g.State != core.GroupStable || g.electProtocol() != g.Protocol {
		return core.KafkaJoined{}, false
	}
	g.touch(now, mb)
	g.save(now)
	joined := g.joined(mb)
	if r.CanSkipAssignment {
		joined.SkipAssignment = id == g.Leader
	} else { // an older client would compute an assignment if it knew that it leads
		joined.Leader, joined.Members = formerLeader, nil
	}
	return joined, true
}

// Sync replies with the member's assignment once the leader has supplied it.
func (m *Machine) Sync(now time.Time, principal string, r core.KafkaSync, reply Reply[core.KafkaSynced]) {
	reply = hold(m, reply)
	g := m.groups[r.Group]
	if m.consumers(r.Group) != nil {
		reply(g.syncConsumers(now, &r))
		return
	}
	mb, err := g.checkSession(r.KafkaSession)
	switch {
	case err != nil:
	case cmp.Or(r.ProtocolType, g.ProtocolType) != g.ProtocolType, cmp.Or(r.Protocol, g.Protocol) != g.Protocol:
		err = core.ErrInconsistentProtocol
	case g.State == core.GroupPreparing:
		err = core.ErrRebalancing
	case g.State == core.GroupCompleting && mb.ID == g.Leader:
		err = g.assign(now, principal, r.Assignments)
	}
	if err != nil {
		reply(core.KafkaSynced{}, err)
		return
	}
	mb.failWaiting(core.ErrRebalancing) // superseded by this request
	mb.sync, mb.owesSync = reply, false
	if g.State != core.GroupStable {
		return
	}
	for _, mb := range g.Members {
		if mb.sync != nil {
			mb.sync(core.KafkaSynced{ProtocolType: g.ProtocolType, Protocol: g.Protocol, Assignment: mb.Assignment}, nil)
			mb.sync = nil
			g.touch(now, mb)
		}
	}
}

// assign stores the only assignment of this generation (K3).
func (g *group) assign(now time.Time, principal string, assignments map[string][]byte) error {
	growth := 0
	for _, mb := range g.Members {
		growth += len(assignments[mb.ID]) - len(mb.Assignment)
	}
	if !g.machine.admitsMembers(g, principal, growth) {
		return core.ErrGroupFull
	} else if growth > 0 {
		g.MemberOwner = principal
	}
	for _, mb := range g.Members {
		mb.Assignment = bytes.Clone(assignments[mb.ID])
	}
	g.State = core.GroupStable
	g.save(now)
	return nil
}

// Heartbeat extends a session. It grants nothing, so only a failure waits for earlier writes.
func (m *Machine) Heartbeat(now time.Time, s core.KafkaSession, reply Reply[struct{}]) {
	g := m.groups[s.Group]
	if m.consumers(s.Group) != nil {
		err := g.consumers.ClassicHeartbeat(now, s, g.admit(g.MemberOwner))
		g.saveConsumers(now)
		hold(m, reply)(struct{}{}, err)
		return
	}
	mb, err := g.checkSession(s)
	if err != nil {
		hold(m, reply)(struct{}{}, err)
		return
	}
	if g.touch(now, mb); g.State == core.GroupPreparing {
		err = core.ErrRebalancing
	}
	reply(struct{}{}, err)
}

// Leave removes members, and replies with one result for each. An instance id alone suffices.
func (m *Machine) Leave(now time.Time, name string, ids []core.KafkaIdentity, reply Reply[[]error]) {
	reply = hold(m, reply)
	g := m.groups[name]
	if len(ids) > maxMembers {
		reply(nil, fmt.Errorf("%w leave: more than %d members", topology.ErrInvalid, maxMembers))
		return
	} else if g == nil {
		reply(slices.Repeat([]error{core.ErrUnknownMember}, len(ids)), nil)
		return
	} else if g.consumers != nil {
		results := g.consumers.Leave(ids)
		g.saveConsumers(now)
		reply(results, nil)
		return
	}
	results, leaving := make([]error, len(ids)), map[*member]bool{}
	for i, id := range ids {
		if _, ok := g.invited[id.MemberID]; ok {
			delete(g.invited, id.MemberID)
			continue
		}
		mb := g.find(id)
		if mb == nil || id.MemberID != "" {
			mb, results[i] = g.identify(id)
		}
		leaving[mb] = true
	}
	g.evict(now, func(mb *member) bool { return leaving[mb] })
	reply(results, nil)
}
