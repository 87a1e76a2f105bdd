package consumergroup

import (
	"cmp"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
)

// Match holds the topics that a regular expression matches, among those that the sender of a
// heartbeat may describe. The caller computes it, because that can take long.
type Match struct {
	Regex  string
	Topics []string // see TopicSet
}

// Regex returns the regular expression of a member, or "". g may be nil.
func (g *Group) Regex(memberID string) string {
	if g == nil || g.members[memberID] == nil {
		return ""
	}
	return g.members[memberID].Regex
}

// Heartbeat adds, updates or removes a member. r.MemberID must be set.
func (g *Group) Heartbeat(now time.Time, r *core.ConsumerHeartbeat, match Match, admit Admit) (core.ConsumerAssignment, error) {
	if r.Epoch < 0 {
		return core.ConsumerAssignment{MemberID: r.MemberID, Epoch: r.Epoch}, g.leave(r)
	}
	owned := grantsOf(r.Owned)
	mb, err := g.sender(r, owned)
	if err != nil {
		return core.ConsumerAssignment{}, err
	}
	newProcess := mb == nil || mb.ID != r.MemberID || mb.Away
	current := !newProcess && r.Epoch == mb.Epoch
	epoch := g.epoch
	if mb, err = g.enroll(now, mb, settingsAfter(mb, r, match), admit); err != nil {
		return core.ConsumerAssignment{}, err
	}
	if mb.mayDescribe = r.MayDescribe; mb.mayDescribe == nil {
		mb.mayDescribe = func(string) bool { return true }
	}
	if g.epoch != epoch && mb.Regex != "" {
		g.shareMatches(mb, admit)
	}
	g.touch(now, mb)
	g.refresh(now, admit)

	var owns report
	if r.Owned != nil {
		owns = func(gr grant) bool { return owned.has(gr.partition) }
	}
	switch {
	case newProcess:
		g.resume(mb)
		g.reconcile(now, mb, ownsNothing)
		mb.PreviousEpoch, mb.ReportEpoch = 0, mb.Epoch
	case r.Epoch < mb.ReportEpoch:
		// The report may predate the last grant. If it does not, the client sees no reason to repeat it.
		g.reconcile(now, mb, nil)
		mb.askReport = mb.askReport || len(mb.Revoking) > 0 && !owns.mayOwn(mb.Revoking)
	case owns == nil && mb.askReport:
		mb.askReport = false
		return core.ConsumerAssignment{}, core.ErrReportRequired
	default:
		mb.askReport = false
		g.reconcile(now, mb, owns)
	}

	// The assignment is repeated until it is confirmed. It may have gone to a request that its
	// client had abandoned.
	if current && owns != nil && len(mb.Revoking) == 0 && !mb.confirmed {
		mb.confirmed = slices.EqualFunc(owned, mb.Assigned, func(a, b grant) bool { return a.partition == b.partition })
	}
	result := core.ConsumerAssignment{MemberID: mb.ID, Epoch: mb.Epoch}
	complete := r.RebalanceTimeout >= 0 && (r.Topics != nil || r.Regex != nil) && r.Owned != nil
	if complete || !mb.confirmed {
		result.Partitions = mb.Assigned.ByTopic()
	}
	return result, nil
}

// shareMatches updates the members that have the same regular expression as from, within the epoch
// that from has raised. If each waited for its own heartbeat, the first would get all partitions of a
// new topic, and give up those of other topics to make up for them.
func (g *Group) shareMatches(from *Member, admit Admit) {
	updates, growth := map[*Member]Settings{}, 0
	for _, mb := range g.members {
		if mb.Regex != from.Regex || mb.mayDescribe == nil || slices.Equal(mb.Matched, from.Matched) {
			continue
		}
		s := mb.Settings
		s.Matched = TopicSet(slices.DeleteFunc(slices.Concat(mb.Matched, from.Matched), func(topic string) bool { return !mb.mayDescribe(topic) }))
		if !slices.Equal(s.Matched, mb.Matched) {
			updates[mb], growth = s, growth+s.size()-mb.size()
		}
	}
	if len(updates) == 0 || !admit(g.Bytes()+growth) {
		return
	}
	for mb, s := range updates {
		mb.Settings = s
		g.markChanged(mb)
	}
	g.memberBytes += growth
	g.dropUnusedTopics()
}

func grantsOf(topics []core.KafkaPartitions) (gs Grants) {
	for _, t := range topics {
		for _, index := range t.Partitions {
			gs = append(gs, grant{partition: partition{t.TopicID, index}})
		}
	}
	return slices.Compact(gs.sorted())
}

// sender returns the member that a heartbeat updates or replaces, or nil for a new one.
func (g *Group) sender(r *core.ConsumerHeartbeat, owned Grants) (*Member, error) {
	if r.Epoch == 0 {
		mb := cmp.Or(g.find(r.KafkaIdentity), g.members[r.MemberID])
		if mb != nil && mb.ID != r.MemberID && !mb.Away && mb.Classic == nil {
			return nil, core.ErrUnreleasedInstance
		}
		return mb, nil
	}
	mb, err := g.identify(r.KafkaIdentity)
	if err != nil {
		return nil, err
	}
	if r.Epoch == mb.Epoch && !mb.Away {
		return mb, nil
	}
	// The previous epoch is that of a member that has missed a response.
	foreign := slices.ContainsFunc(owned, func(gr grant) bool { return g.owners[gr.partition] != mb })
	if r.Epoch != mb.PreviousEpoch || r.Owned == nil || foreign || mb.Away {
		return nil, core.ErrFencedMember
	}
	return mb, nil
}

// settingsAfter returns the settings of mb, which may be nil, after a heartbeat.
func settingsAfter(mb *Member, r *core.ConsumerHeartbeat, match Match) (s Settings) {
	if mb != nil && r.Epoch > 0 {
		s = mb.Settings
	} else if mb != nil {
		s.InstanceID = mb.InstanceID
	}
	s.ID, s.ClientID, s.ClientHost, s.Classic = r.MemberID, r.ClientID, r.ClientHost, nil
	s.InstanceID, s.Rack, s.Assignor = cmp.Or(r.InstanceID, s.InstanceID), cmp.Or(r.Rack, s.Rack), cmp.Or(r.Assignor, s.Assignor)
	if r.RebalanceTimeout >= 0 {
		s.RebalanceTimeout = r.RebalanceTimeout
	}
	if r.Topics != nil {
		s.Topics = TopicSet(r.Topics)
	}
	if r.Regex != nil {
		s.Regex = *r.Regex
	}
	if match.Regex == s.Regex {
		s.Matched = match.Topics
	}
	return s
}

// resume prepares a member for a process that knows nothing of its predecessor's partitions.
func (g *Group) resume(mb *Member) {
	mb.Away, mb.confirmed, mb.ReportEpoch = false, false, 0
	g.markChanged(mb)
}

func (g *Group) leave(r *core.ConsumerHeartbeat) error {
	mb, err := g.identify(r.KafkaIdentity)
	switch {
	case err != nil:
	case r.Epoch == core.LeaveTemporarily: // its partitions wait until its session expires
		mb.Away = true
		g.release(mb)
		g.markChanged(mb)
	default:
		g.remove(mb)
	}
	return err
}

// Leave removes members of either protocol, and returns one result for each. An instance id alone
// suffices.
func (g *Group) Leave(ids []core.KafkaIdentity) []error {
	results := make([]error, len(ids))
	var leaving []*Member
	for i, id := range ids {
		mb := g.find(id)
		if mb == nil || id.MemberID != "" {
			mb, results[i] = g.identify(id)
		}
		if mb != nil && !slices.Contains(leaving, mb) {
			leaving = append(leaving, mb)
		}
	}
	g.remove(leaving...)
	return results
}

// CheckCommit returns nil if a member may commit the offset of a partition (K8). Its epoch can
// advance while a commit is in flight, so an older one suffices if it has held the partition since.
func (g *Group) CheckCommit(s core.KafkaSession, topicID uuid.UUID, index int32) error {
	err := g.CheckEpoch(s.MemberID, s.Generation)
	if mb := g.members[s.MemberID]; err != nil && mb != nil && !mb.Away && s.Generation < mb.Epoch {
		for _, held := range []Grants{mb.Assigned, mb.Revoking} {
			if gr, ok := held.get(partition{topicID, index}); ok && gr.epoch <= s.Generation {
				return nil
			}
		}
	}
	return err
}

// CheckEpoch returns nil if the member exists and has this epoch.
func (g *Group) CheckEpoch(memberID string, epoch int32) error {
	switch mb := g.members[memberID]; {
	case mb == nil:
		return core.ErrUnknownMember
	case epoch == mb.Epoch && !mb.Away:
		return nil
	case mb.Classic != nil:
		return core.ErrIllegalGeneration
	}
	return core.ErrStaleMember
}

// IsConsumerMember reports whether a member exists and uses the consumer protocol.
func (g *Group) IsConsumerMember(memberID string) bool {
	return g.members[memberID] != nil && g.members[memberID].Classic == nil
}
