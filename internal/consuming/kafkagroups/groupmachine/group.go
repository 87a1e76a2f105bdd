package groupmachine

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/core"
)

// membership is the stored part of a group, apart from its offsets.
type membership struct {
	State        core.KafkaGroupState `json:"state"`
	Generation   int32                `json:"generation"`
	ProtocolType string               `json:"protocolType,omitempty"`
	Protocol     string               `json:"protocol,omitempty"`
	Leader       string               `json:"leader,omitempty"`
	Members      []*member            `json:"members,omitempty"` // oldest first
	Updated      int64                `json:"updated"`           // Unix ms
}

// group runs the rebalances of one group:
//
//	Empty, Stable, Completing -> Preparing    a member joins, changes, leaves or expires
//	Preparing -> Completing, Empty            all have joined, or the deadline passes; Generation++
//	Completing -> Stable                      the leader sends the assignment
type group struct {
	membership
	machine     *Machine
	name        string
	offsets     map[Partition]*Offset
	starts      map[Partition]Start
	invited     map[string]time.Time // ids issued with ErrMemberIDRequired, and when they expire
	deadline    time.Time            // for joining while Preparing, otherwise for syncing
	gatherUntil time.Time            // end of Config.InitialDelay

	consumers  *consumergroup.Group // replaces membership, except for Updated; nil for the classic protocol
	config     core.KafkaGroupConfig
	configured int64 // Unix ms

	txns     map[int64]*txn                 // by producer id
	pending  map[Partition][]*pendingOffset // the offsets of txns
	txnOrder int64                          // >= every pendingOffset.Order

	owners
	memberBytes     int    // estimated memory of Members, invited and consumers
	offsetBytes     int    // estimated memory of offsets and txns
	stored, members charge // as the pools count them; see recharge
}

func (g *group) isEmpty() bool { return g.State == core.GroupEmpty && !g.consumers.HasMembers() }

// find returns the member with the identity's instance id or, if it has none, its member id.
func (g *group) find(id core.KafkaIdentity) *member {
	if g == nil {
		return nil
	}
	for _, mb := range g.Members {
		if id.InstanceID == "" && mb.ID == id.MemberID || id.InstanceID != "" && mb.InstanceID == id.InstanceID {
			return mb
		}
	}
	return nil
}

// identify is like find, but requires both ids to match. g may be nil.
func (g *group) identify(id core.KafkaIdentity) (*member, error) {
	switch mb := g.find(id); {
	case mb == nil:
		return nil, core.ErrUnknownMember
	case mb.ID != id.MemberID:
		return nil, core.ErrFencedInstance
	default:
		return mb, nil
	}
}

// checkSession is like identify, but also requires the current generation.
func (g *group) checkSession(s core.KafkaSession) (*member, error) {
	mb, err := g.identify(s.KafkaIdentity)
	if err == nil && s.Generation != g.Generation {
		return nil, core.ErrIllegalGeneration
	}
	return mb, err
}

func (g *group) save(now time.Time) {
	g.Updated = now.UnixMilli()
	g.machine.write(record{Group: g.name, Membership: &g.membership})
}

// schedule requests a tick at the given time, unless it has passed.
func (g *group) schedule(now, at time.Time) {
	if at.After(now) {
		g.machine.schedule(g, at)
	}
}

// touch restarts a member's session timer.
func (g *group) touch(now time.Time, mb *member) {
	mb.lastSeen = now
	g.schedule(now, mb.expiry())
}

// resetDeadline grants the longest rebalance timeout of any member.
func (g *group) resetDeadline(now time.Time) {
	timeout := time.Millisecond
	for _, mb := range g.Members {
		timeout = max(timeout, mb.RebalanceTimeout)
	}
	g.deadline = now.Add(timeout)
	g.schedule(now, g.deadline)
}

// tick expires invitations and members, and schedules the remaining timers.
func (g *group) tick(now time.Time) {
	if g.consumers != nil {
		g.consumers.Tick(now)
		g.saveConsumers(now)
		return
	}
	maps.DeleteFunc(g.invited, func(_ string, expiry time.Time) bool { return !now.Before(expiry) })
	g.evict(now, func(mb *member) bool {
		return !mb.isWaiting() && !now.Before(mb.expiry()) || mb.owesSync && !now.Before(g.deadline)
	})
	for _, expiry := range g.invited {
		g.schedule(now, expiry)
	}
	for _, mb := range g.Members {
		g.schedule(now, mb.expiry())
	}
	if g.State != core.GroupEmpty {
		g.schedule(now, g.deadline)
		g.schedule(now, g.gatherUntil)
	}
}

// evict removes the members that match, and starts or advances the resulting rebalance.
func (g *group) evict(now time.Time, match func(*member) bool) {
	before := len(g.Members)
	g.Members = slices.DeleteFunc(g.Members, func(mb *member) bool {
		if !match(mb) {
			return false
		}
		mb.failWaiting(core.ErrUnknownMember)
		return true
	})
	if len(g.Members) < before && g.State != core.GroupPreparing {
		g.prepareRebalance(now)
		g.save(now) // otherwise a successor would wait for the member's session to expire
	}
	g.recount()
	g.tryCompleteJoin(now)
}

func (g *group) prepareRebalance(now time.Time) {
	for _, mb := range g.Members {
		if mb.owesSync = false; mb.sync != nil {
			mb.failWaiting(core.ErrRebalancing)
			g.touch(now, mb)
		}
		if g.State == core.GroupCompleting { // as in Kafka: this generation never had an assignment
			mb.Assignment = nil
		}
	}
	g.recount()
	g.State = core.GroupPreparing
	g.resetDeadline(now)
}

// tryCompleteJoin starts the next generation if all members have joined or the deadline has passed.
func (g *group) tryCompleteJoin(now time.Time) {
	if g.State != core.GroupPreparing {
		return
	}
	incomplete := len(g.invited) > 0 || now.Before(g.gatherUntil) ||
		slices.ContainsFunc(g.Members, func(mb *member) bool { return !mb.hasJoined() })
	if incomplete && len(g.Members) > 0 && now.Before(g.deadline) {
		return
	}
	// A static member keeps its place until its session expires.
	g.Members = slices.DeleteFunc(g.Members, func(mb *member) bool { return !mb.hasJoined() && mb.InstanceID == "" })
	g.gatherUntil = time.Time{}
	if len(g.Members) == 0 {
		g.membership = membership{State: core.GroupEmpty, Generation: g.nextGeneration(), ProtocolType: g.ProtocolType}
		g.save(now)
		return
	}
	g.resetDeadline(now)
	if leader := g.find(core.KafkaIdentity{MemberID: g.Leader}); leader == nil || !leader.hasJoined() {
		first := slices.IndexFunc(g.Members, (*member).hasJoined)
		if first < 0 { // only absent static members remain, so nobody could assign
			g.deadline = g.deadline.Add(time.Second)
			return
		}
		g.Leader = g.Members[first].ID
	}
	g.Generation = g.nextGeneration()
	g.State, g.Protocol = core.GroupCompleting, g.electProtocol()
	g.save(now) // before any response, so that a successor never reuses the generation (K3)
	for _, mb := range g.Members {
		if mb.hasJoined() {
			mb.join(g.joined(mb), nil)
			mb.join, mb.owesSync = nil, true
			g.touch(now, mb)
		}
	}
}

// allSupport reports whether every member supports a protocol.
func (g *group) allSupport(p core.KafkaProtocol) bool {
	return !slices.ContainsFunc(g.Members, func(mb *member) bool {
		_, supported := mb.metadata(p.Name)
		return !supported
	})
}

// electProtocol returns the common protocol that most members prefer. Join ensures that one exists.
func (g *group) electProtocol() (winner string) {
	common, votes := map[string]bool{}, map[string]int{}
	for _, p := range g.Members[0].Protocols {
		common[p.Name] = g.allSupport(p)
	}
	for _, mb := range g.Members {
		choice := mb.Protocols[slices.IndexFunc(mb.Protocols, func(p core.KafkaProtocol) bool { return common[p.Name] })].Name
		if votes[choice]++; votes[choice] > votes[winner] {
			winner = choice
		}
	}
	return winner
}

func (g *group) joined(mb *member) core.KafkaJoined {
	j := core.KafkaJoined{MemberID: mb.ID, Leader: g.Leader, Generation: g.Generation, ProtocolType: g.ProtocolType, Protocol: g.Protocol}
	if mb.ID == g.Leader {
		j.Members = g.describe().Members
	}
	return j
}

func (g *group) summary() core.KafkaGroup {
	if g.consumers != nil {
		d := g.consumers.Summary()
		d.Name = g.name
		return d
	}
	return core.KafkaGroup{Name: g.name, Type: core.ClassicGroup, State: g.State, Generation: g.Generation, ProtocolType: g.ProtocolType, Protocol: g.Protocol}
}

// describe reports the latest assignments, which are outdated during a rebalance.
func (g *group) describe() core.KafkaGroup {
	d := g.summary()
	if g.consumers != nil {
		d.Members = g.describeConsumers()
	}
	for _, mb := range g.Members {
		metadata, _ := mb.metadata(g.Protocol)
		d.Members = append(d.Members, core.KafkaMember{
			KafkaIdentity: core.KafkaIdentity{MemberID: mb.ID, InstanceID: mb.InstanceID},
			ClientID:      mb.ClientID, ClientHost: mb.ClientHost, Metadata: metadata, Assignment: mb.Assignment,
			Joined: time.UnixMilli(mb.Joined), LastSeen: mb.lastSeen,
		})
	}
	return d
}

// nextGeneration wraps to 1, because a negative generation marks a commit from outside the group.
func (g *group) nextGeneration() int32 { return g.Generation%math.MaxInt32 + 1 }
