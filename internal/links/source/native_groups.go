package source

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
)

// plainName matches the items of Patterns that select only themselves, and need no escapes in JSON.
var plainName = regexp.MustCompile(`^[\w.-]+$`)

// describeNativeGroups adds the groups that the Kafka protocol does not show, and returns their names.
func (s *Source) describeNativeGroups(ctx context.Context, d *Description, listed kadm.ListedGroups) (names []string) {
	if d.isOutdatedSkein() {
		return nil
	}
	isSelected := func(name string) bool { return s.Groups.Match(name) && !isShare(listed[name]) }
	groups, err := s.exportGroups(ctx, d, isSelected)
	if err != nil {
		d.problem("list groups at http-servers: %v", err)
	}
	slices.SortFunc(groups, func(a, b manifest.GroupOffsets) int { return strings.Compare(a.Name, b.Name) })
	for _, g := range groups {
		names = append(names, g.Name)
		d.addNativeGroup(g)
	}
	return names
}

// addNativeGroup leaves out a group that uses none of the selected topics.
func (d *Description) addNativeGroup(from manifest.GroupOffsets) {
	g := manifest.Group{Name: from.Name}
	usesMirror := false
	retries := 0
	for _, t := range from.Topics {
		topic, isSelected := d.found[t.Topic]
		if isSelected {
			usesMirror = true
			retries += t.Retries
			g.Offsets = append(g.Offsets, offsetsOf(t, topic.Partitions)...)
		}
	}
	if !usesMirror {
		return
	}
	if settings := from.Settings; settings != nil {
		g.Settings = &topology.GroupSettingsChange{
			MaxDeliveries: &settings.MaxDeliveries, RetryDelay: &settings.RetryDelay, RetryDelayMax: &settings.RetryDelayMax,
			DeadLetterTopic: &settings.DeadLetterTopic, CountTimeouts: &settings.CountTimeouts,
		}
	}
	d.Groups = append(d.Groups, g)
	if retries > 0 {
		d.note("group %s: %d records await redelivery, which would not happen here", g.Name, retries)
	}
}

// offsetsOf includes the partitions without an offset, which are at 0 once the group has any in the topic.
func offsetsOf(t manifest.TopicOffsets, partitions int) (list []manifest.Offset) {
	if len(t.Offsets) == 0 {
		return nil
	}
	for p := range topology.Partition(partitions) {
		list = append(list, manifest.Offset{Topic: t.Topic, Partition: p})
	}
	for _, pair := range t.Offsets {
		o := manifest.Offset{Topic: t.Topic, Partition: topology.Partition(pair[0]), Offset: topology.Offset(pair[1])}
		if o.Partition >= 0 && int(o.Partition) < partitions {
			list[o.Partition] = o
		} else { // the topic has just grown
			list = append(list, o)
		}
	}
	return list
}

func (s *Source) exportGroups(ctx context.Context, d *Description, isSelected func(string) bool) (groups []manifest.GroupOffsets, _ error) {
	r := manifest.ExportRequest{Part: manifest.ExportGroups, Topics: slices.Collect(maps.Keys(d.found)), Groups: s.namedGroups()}
	export, err := s.export(ctx, &s.exports.groups, r)
	if err != nil {
		return nil, err
	}
	for _, b := range export.Buckets {
		for _, g := range b.Groups {
			if isSelected(g.Name) {
				groups = append(groups, g)
			}
		}
	}
	return groups, nil
}

// namedGroups returns the groups that the link names, or nil if it may select others.
func (s *Source) namedGroups() (names []string) {
	for _, p := range s.Groups {
		if p.exclude || !plainName.MatchString(p.text) {
			return nil
		}
		names = append(names, p.text)
	}
	return names
}
