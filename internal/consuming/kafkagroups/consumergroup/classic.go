package consumergroup

import (
	"cmp"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// A member of the classic protocol never leads and never waits for the others. Its generation is
// its epoch, its join is a report, and its sync returns its assignment. Its heartbeat fails when
// another join would bring it closer to its target.

// IsAllClassic reports whether there are members, and all use the classic protocol.
func (g *Group) IsAllClassic() bool {
	return g.classicMembers > 0 && g.classicMembers == len(g.members)
}

// Adopted is a member of a classic group that becomes a Group. Partitions are named by topic name.
type Adopted struct {
	Settings
	Joined   int64 // Unix ms
	Assigned []core.KafkaPartitions
	Owned    []core.KafkaPartitions // at its last join; it may not have revoked them yet
}

// Adopt gives a new Group the members of a classic group, with their partitions (K9). The next
// operation must add a member of the consumer protocol.
func (g *Group) Adopt(now time.Time, members []Adopted) {
	adopted := make([]*Member, len(members))
	for i, a := range members {
		mb := &Member{Settings: a.Settings, Joined: a.Joined, Epoch: g.epoch, PreviousEpoch: g.epoch}
		mb.Assigned = g.claim(mb, a.Assigned)
		mb.target, adopted[i] = mb.Assigned, mb
		g.index(mb)
		g.touch(now, mb)
	}
	for i, mb := range adopted {
		mb.Revoking = g.claim(mb, members[i].Owned)
	}
}

// claim makes mb the owner of those partitions that exist and have none.
func (g *Group) claim(mb *Member, topics []core.KafkaPartitions) (claimed Grants) {
	for _, named := range topics {
		t, _ := g.cfg.Lookup(named.Topic)
		for _, index := range named.Partitions {
			if p := (partition{t.ID, index}); index >= 0 && int(index) < t.Partitions && g.owners[p] == nil {
				g.owners[p], claimed = mb, append(claimed, grant{p, mb.Epoch, t.Name})
			}
		}
	}
	return claimed.sorted()
}

// Supports reports whether one of the protocols is common to all classic members.
func (g *Group) Supports(protocols []core.KafkaProtocol) bool {
	return slices.ContainsFunc(protocols, func(p core.KafkaProtocol) bool {
		for _, mb := range g.members {
			if mb.Classic != nil && !slices.ContainsFunc(mb.Classic.Protocols, func(q core.KafkaProtocol) bool { return q.Name == p.Name }) {
				return false
			}
		}
		return true
	})
}

// Join adds or updates a classic member, and returns its generation. isNew means that the client
// had no member id, so that it may replace the process of a static member.
func (g *Group) Join(now time.Time, s Settings, isNew bool, owned []core.KafkaPartitions, admit Admit) (generation int32, err error) {
	id := core.KafkaIdentity{MemberID: s.ID, InstanceID: s.InstanceID}
	mb := g.find(id)
	if !isNew && s.InstanceID != "" {
		if mb, err = g.identify(id); err != nil {
			return 0, err
		}
	}
	if mb != nil {
		s.InstanceID, s.Assignor = mb.InstanceID, mb.Assignor
	}
	if mb, err = g.enroll(now, mb, s, admit); err != nil {
		return 0, err
	}
	if mb.Away || mb.ReportEpoch > 0 {
		g.resume(mb)
	}
	type named struct {
		topic string
		index int32
	}
	set := map[named]bool{}
	for _, t := range owned {
		for _, index := range t.Partitions {
			set[named{t.Topic, index}] = true
		}
	}
	g.refresh(now, admit)
	g.reconcile(now, mb, func(gr grant) bool { return set[named{gr.topic, gr.index}] })
	g.setDeadline(now, mb) // for its sync
	g.touch(now, mb)
	return mb.Epoch, nil
}

func (g *Group) checkClassic(s core.KafkaSession) (*Member, error) {
	mb, err := g.identify(s.KafkaIdentity)
	switch {
	case err != nil:
		return nil, err
	case mb.Classic == nil:
		return nil, core.ErrUnknownMember
	case s.Generation != mb.Epoch:
		return nil, core.ErrIllegalGeneration
	}
	return mb, nil
}

// Sync returns the classic member that may now use its Assigned partitions. protocol may be empty.
func (g *Group) Sync(now time.Time, s core.KafkaSession, protocol string) (*Member, error) {
	mb, err := g.checkClassic(s)
	switch {
	case err != nil:
		return nil, err
	case cmp.Or(protocol, mb.Classic.Protocols[0].Name) != mb.Classic.Protocols[0].Name:
		return nil, core.ErrInconsistentProtocol
	case mb.Epoch < g.epoch && len(mb.Revoking) == 0:
		return nil, core.ErrRebalancing
	}
	mb.deadline = time.Time{}
	g.touch(now, mb)
	return mb, nil
}

// ClassicHeartbeat extends the session of a classic member.
func (g *Group) ClassicHeartbeat(now time.Time, s core.KafkaSession, admit Admit) error {
	mb, err := g.checkClassic(s)
	if err != nil {
		return err
	}
	g.touch(now, mb)
	g.refresh(now, admit)
	g.plan()
	// An eager client stops all its partitions for each join, so it joins once, when all are free.
	waits := func(gr grant) bool { return cmp.Or(g.owners[gr.partition], mb) != mb }
	if g.isReconciled(mb) || mb.Epoch == g.epoch && slices.ContainsFunc(mb.target, waits) {
		return nil
	}
	if mb.deadline.IsZero() {
		g.setDeadline(now, mb)
	}
	return core.ErrRebalancing
}
