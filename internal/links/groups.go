package links

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/source"
)

// standing is how a group of this cluster compares with the source's, before an import.
type standing struct {
	usesMirror bool // the source has offsets on a topic that is being mirrored
	unknown    bool // some of its offsets here could not be read
	ahead      bool // it has an offset that the source has not, which no import lowers
	current    bool // an import would do nothing
	overtaken  bool // it has an offset on a mirror that no link wrote, and an import would raise one
	hasOwn     bool // it keeps settings that differ from the source's
}

// copyGroups imports the groups that differ from the source's, and lists each group by its outcome. It
// compares them with what this cluster has stored, so it also repairs a group that was changed here.
func (y *syncer) copyGroups(ctx context.Context, d *source.Description, result *synced) {
	mirrors := map[string]*topology.Topic{}
	for _, want := range d.Topics {
		t, _ := y.s.cfg.Catalog.Lookup(want.Name)
		if t.Import.Source == y.Name && t.Import.Closed() && t.Import.SourceID == want.ID {
			mirrors[t.Name] = &t
		}
	}
	standings := y.compareGroups(ctx, d.Groups, mirrors)

	var changed []manifest.Group
	var inUse []string
	result.Running = map[string]string{}
	holdPromotion := func(g manifest.Group, why string) {
		for _, o := range g.Offsets {
			result.Running[o.Topic] = why
		}
	}
	for i, g := range d.Groups {
		s := standings[i]
		switch {
		case y.DefaultGroups && s.overtaken: // it may only share the name, and would skip records
			inUse = append(inUse, g.Name)
			note := ownOffsetsNote(g.Name)
			result.Notes = append(result.Notes, note)
			holdPromotion(g, note)
		case y.DefaultGroups && s.unknown: // the same may be true
			holdPromotion(g, fmt.Sprintf("group %s: not copied until this cluster can read its offsets", g.Name))
		case !s.current:
			if s.hasOwn {
				g.Settings = nil
			}
			changed = append(changed, g)
		case s.usesMirror && !g.Kafka:
			y.s.groups.Touch(g.Name)
		}
		if s.hasOwn {
			result.Notes = append(result.Notes, fmt.Sprintf("group %s: changes of its settings, because it has its own here, or was used here and is not in the link's groups", g.Name))
		}
	}
	applied := importInShares(changed, func(groups []manifest.Group) manifest.Result {
		return manifest.ApplyGroups(ctx, sameMirrors{y.s.cfg.Catalog, mirrors}, mirrors, groups)
	})
	result.addProblems(applied)
	result.Behind = applied.Behind
	result.Short = applied.Short
	result.Active = slices.Concat(applied.Active, inUse)

	isListed := map[string]bool{}
	for _, p := range applied.Problems {
		isListed[p.Name] = true
	}
	for _, name := range slices.Concat(result.Behind, result.Active) {
		isListed[name] = true
	}
	for name, topics := range d.Held {
		if slices.Contains(result.Active, name) {
			continue
		}
		isListed[name] = true // by its note
		for _, topic := range topics {
			result.Running[topic] = source.HeldBack(name, topic)
		}
	}
	for i, g := range d.Groups {
		switch s := standings[i]; {
		case isListed[g.Name] || !s.usesMirror:
		case s.unknown:
			result.Behind = append(result.Behind, g.Name)
		case s.ahead:
			result.Ahead = append(result.Ahead, g.Name)
		default:
			result.Groups = append(result.Groups, g.Name)
		}
	}
}

// ownOffsetsNote explains why a link with the default groups does not copy a group, and what to do.
func ownOffsetsNote(group string) string {
	return fmt.Sprintf("group %s: its offsets stay behind the source's, because it was used or moved here and may only share the name; "+
		`to copy it, delete it here or list it in the link's "groups"; to keep it apart, add "!%[1]s" there`, group)
}

// sameMirrors is a target that imports no offsets for a mirror that has been retired (M14). Offsets name
// their topic, so a long import would otherwise move a group forward in the name's next topic.
type sameMirrors struct {
	manifest.Target
	mirrors map[string]*topology.Topic
}

func (s sameMirrors) ImportGroup(ctx context.Context, g manifest.Group) error {
	for _, o := range g.Offsets {
		now, _ := s.Lookup(o.Topic)
		if now.ID != s.mirrors[o.Topic].ID || now.Import.State == topology.ImportRetiring {
			return core.ErrTopicChanged
		}
	}
	return s.Target.ImportGroup(ctx, g)
}

// compareGroups reads this cluster's groups with one call to each leader for each kind.
func (y *syncer) compareGroups(ctx context.Context, groups []manifest.Group, mirrors map[string]*topology.Topic) []standing {
	standings := make([]standing, len(groups))
	for _, isKafka := range []bool{false, true} {
		if !slices.ContainsFunc(groups, func(g manifest.Group) bool { return g.Kafka == isKafka }) {
			continue
		}
		read := y.s.groups.Native
		if isKafka {
			read = y.s.groups.Kafka
		}
		list, err := read(ctx)
		here := map[string]manifest.GroupOffsets{}
		for _, g := range list {
			here[g.Name] = g
		}
		for i, g := range groups {
			if g.Kafka == isKafka {
				standings[i] = y.compareGroup(g, here[g.Name], mirrors)
				standings[i].unknown = err != nil
			}
		}
	}
	return standings
}

// compareGroup compares the offsets on mirrors. here is zero if this cluster lacks the group.
func (y *syncer) compareGroup(there manifest.Group, here manifest.GroupOffsets, mirrors map[string]*topology.Topic) (s standing) {
	pending := map[topology.LogID]topology.Offset{}
	for _, o := range there.Offsets {
		if t := mirrors[o.Topic]; t != nil {
			pending[t.Log(o.Partition)] = o.Offset
		}
	}
	s.usesMirror = len(pending) > 0
	hasOwnOffset := false
	isUsedHere := false
	for _, stored := range here.Topics {
		isUsedHere = isUsedHere || stored.Consumed
		t := mirrors[stored.Topic]
		if t == nil {
			continue
		}
		hasOwnOffset = hasOwnOffset || stored.Consumed
		for _, pair := range stored.Offsets {
			p := topology.Partition(pair[0])
			offset := topology.Offset(pair[1])
			want, isCommitted := pending[t.Log(p)]
			if !isCommitted || t.MarginsOf(p).Count(want, offset) > 0 {
				s.ahead = true
			}
			if offset >= want {
				delete(pending, t.Log(p))
			}
		}
	}
	lacksSettings := there.Settings != nil && here.Settings == nil
	if lacksSettings && isUsedHere && y.DefaultGroups { // it may only share the name, and then runs with the defaults
		lacksSettings = false
		s.hasOwn = true
	}
	if there.Settings != nil && here.Settings != nil {
		s.hasOwn = there.Settings.Over(*here.Settings) != *here.Settings
	}
	for _, want := range pending {
		if hasOwnOffset && want > 0 {
			s.overtaken = true
		}
	}
	// The import of a group with members changes nothing, but reports them.
	s.current = len(pending) == 0 && !lacksSettings && !here.Active && haveSameRetries(there, here, mirrors)
	return s
}

// haveSameRetries compares the pending retries on mirrors.
func haveSameRetries(there manifest.Group, here manifest.GroupOffsets, mirrors map[string]*topology.Topic) bool {
	type retry struct {
		topic string
		manifest.PendingRetry
	}
	wanted := map[retry]bool{}
	for _, o := range there.Offsets {
		if mirrors[o.Topic] == nil {
			continue
		}
		for _, r := range o.Retries {
			wanted[retry{o.Topic, manifest.PendingRetry{Partition: o.Partition, Retry: r}}] = true
		}
	}
	stored := 0
	matching := 0
	for _, t := range here.Topics {
		if mirrors[t.Topic] == nil {
			continue
		}
		stored += t.Retries
		for _, r := range t.Pending {
			if wanted[retry{t.Topic, r}] {
				matching++
			}
		}
	}
	return stored == len(wanted) && matching == len(wanted)
}
