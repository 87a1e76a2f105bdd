package links

import (
	"context"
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
	for i, g := range d.Groups {
		if !standings[i].current {
			changed = append(changed, g)
		} else if standings[i].usesMirror && !g.Kafka {
			y.s.groups.Touch(g.Name)
		}
	}
	applied := importInShares(changed, func(groups []manifest.Group) manifest.Result {
		return manifest.ApplyGroups(ctx, sameMirrors{y.s.cfg.Catalog, mirrors}, mirrors, groups)
	})
	result.addProblems(applied)
	result.Behind = applied.Behind
	result.Short = applied.Short
	result.Active = applied.Active

	isListed := map[string]bool{}
	for _, p := range applied.Problems {
		isListed[p.Name] = true
	}
	for _, name := range slices.Concat(applied.Behind, applied.Active) {
		isListed[name] = true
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
				standings[i] = compareGroup(g, here[g.Name], mirrors)
				standings[i].unknown = err != nil
			}
		}
	}
	return standings
}

// compareGroup compares the offsets on mirrors. here is zero if this cluster lacks the group.
func compareGroup(there manifest.Group, here manifest.GroupOffsets, mirrors map[string]*topology.Topic) (s standing) {
	pending := map[topology.LogID]topology.Offset{}
	for _, o := range there.Offsets {
		if t := mirrors[o.Topic]; t != nil {
			pending[t.Log(o.Partition)] = o.Offset
		}
	}
	s.usesMirror = len(pending) > 0
	for _, stored := range here.Topics {
		t := mirrors[stored.Topic]
		if t == nil {
			continue
		}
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
	// The import of a group with members changes nothing, but reports them.
	s.current = len(pending) == 0 && !lacksSettings && !here.Active
	return s
}
