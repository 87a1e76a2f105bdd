package source

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
)

// describeNativeGroups adds the groups that the Kafka protocol does not show. It returns their names, and
// those of the other groups that use a selected topic.
func (s *Source) describeNativeGroups(ctx context.Context, d *Description, listed kadm.ListedGroups) (selected, others []string) {
	if d.isOutdatedSkein() {
		return nil, nil
	}
	r := manifest.ExportRequest{Part: manifest.ExportGroups, Topics: slices.Collect(maps.Keys(d.found))}
	export, err := s.export(ctx, &s.exports.groups, r)
	if err != nil {
		d.problem("list groups at http-servers: %v", err)
		return nil, nil
	}
	if export.Withheld > 0 {
		d.note("%s that the link may not describe; grant its principal Describe on all groups", units.Count(export.Withheld, "group"))
	}
	var groups []manifest.GroupOffsets
	for _, b := range export.Buckets {
		groups = append(groups, b.Groups...)
	}
	slices.SortFunc(groups, func(a, b manifest.GroupOffsets) int { return strings.Compare(a.Name, b.Name) })
	for _, g := range groups {
		switch {
		case isShare(listed[g.Name]):
		case s.Groups.Match(g.Name):
			selected = append(selected, g.Name)
			d.addNativeGroup(g)
		case slices.ContainsFunc(g.Topics, d.isFound):
			others = append(others, g.Name)
		}
	}
	return selected, others
}

func (d *Description) isFound(t manifest.TopicOffsets) bool {
	_, ok := d.found[t.Topic]
	return ok
}

// addNativeGroup leaves out a group that uses none of the selected topics.
func (d *Description) addNativeGroup(from manifest.GroupOffsets) {
	if !slices.ContainsFunc(from.Topics, d.isFound) {
		return
	}
	g := manifest.Group{Name: from.Name}
	for _, t := range from.Topics {
		if !d.isFound(t) {
			continue
		}
		if len(t.Pending) < t.Retries {
			t = d.hold(g.Name, t)
		}
		g.Offsets = append(g.Offsets, offsetsOf(t, d.found[t.Topic].Partitions)...)
	}
	if settings := from.Settings; settings != nil {
		g.Settings = &topology.GroupSettingsChange{
			MaxDeliveries: &settings.MaxDeliveries, RetryDelay: &settings.RetryDelay, RetryDelayMax: &settings.RetryDelayMax,
			DeadLetterTopic: &settings.DeadLetterTopic, CountTimeouts: &settings.CountTimeouts,
		}
	}
	d.Groups = append(d.Groups, g)
}

// hold replaces offsets that may have passed unlisted retries (M16). Offset 0 raises nothing, and keeps a
// new group from starting at the end.
func (d *Description) hold(group string, t manifest.TopicOffsets) manifest.TopicOffsets {
	if d.Held == nil {
		d.Held = map[string][]string{}
	}
	d.Held[group] = append(d.Held[group], t.Topic)
	d.note("%s", HeldBack(group, t.Topic))
	return manifest.TopicOffsets{Topic: t.Topic, Offsets: [][2]int64{{0, 0}}}
}

// HeldBack explains an entry of Description.Held.
func HeldBack(group, topic string) string {
	return fmt.Sprintf("group %s: its offsets in topic %s stay behind, so it would repeat records, because the source does not list "+
		"its pending retries, which are too many", group, topic)
}

// offsetsOf includes the partitions without an offset, which are at 0 once the group has any in the topic.
func offsetsOf(t manifest.TopicOffsets, partitions int) (list []manifest.Offset) {
	if len(t.Offsets) == 0 {
		return nil
	}
	retries := map[topology.Partition][]manifest.Retry{}
	for _, r := range t.Pending {
		retries[r.Partition] = append(retries[r.Partition], r.Retry)
	}
	for p := range topology.Partition(partitions) {
		list = append(list, manifest.Offset{Topic: t.Topic, Partition: p})
	}
	for _, pair := range t.Offsets {
		o := manifest.Offset{Topic: t.Topic, Partition: topology.Partition(pair[0]), Offset: topology.Offset(pair[1])}
		o.Retries = retries[o.Partition]
		if o.Partition >= 0 && int(o.Partition) < partitions {
			list[o.Partition] = o
		} else { // the topic has just grown
			list = append(list, o)
		}
	}
	return list
}
