package source

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"
)

// concurrentGroups is how many groups a link reads at once from a source without an export.
const concurrentGroups = 32

// plainName matches the items of Patterns that select only themselves, and need no escapes in JSON.
var plainName = regexp.MustCompile(`^[\w.-]+$`)

// describeNativeGroups adds the groups that the Kafka protocol does not show, and returns their names.
func (s *Source) describeNativeGroups(ctx context.Context, d *Description, listed kadm.ListedGroups) (names []string) {
	read := s.readEachGroup
	if s.canExport(d) {
		read = s.exportGroups
	}
	isSelected := func(name string) bool { return s.Groups.Match(name) && !isShare(listed[name]) }
	groups, err := read(ctx, d, isSelected)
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

// readEachGroup is exportGroups for a source below feature level 8, which takes two requests for each
// group. A group that cannot be read has a problem, and no topics.
func (s *Source) readEachGroup(ctx context.Context, d *Description, isSelected func(string) bool) ([]manifest.GroupOffsets, error) {
	var mu sync.Mutex // guards d's problems
	problem := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		d.problem(format, args...)
	}
	client, err := s.connectHTTP(ctx, func(warning string) { problem("groups at http-servers: %s", warning) })
	if err != nil {
		return nil, err
	}
	defer client.Close()
	summaries, _, err := client.Groups(ctx)
	summaries = slices.DeleteFunc(summaries, func(g topology.GroupSummary) bool {
		return g.Kafka != nil || g.Queue != nil || !isSelected(g.Name)
	})

	groups := make([]manifest.GroupOffsets, len(summaries))
	var reads errgroup.Group
	reads.SetLimit(concurrentGroups)
	for _, i := range rand.Perm(len(summaries)) { // if time runs out, the next pass reaches others
		g := &groups[i]
		g.Name = summaries[i].Name
		if !slices.ContainsFunc(summaries[i].Topics, func(name string) bool { return d.found[name].Name != "" }) {
			continue
		}
		reads.Go(func() error {
			err := readGroup(ctx, client, summaries[i], g)
			if err != nil {
				problem("group %s: %v", g.Name, err)
			}
			return nil
		})
	}
	_ = reads.Wait() // none returns an error
	slices.Sort(d.Problems)
	return groups, err
}

// readGroup sets the topics and settings of g, unless it fails.
func readGroup(ctx context.Context, client *apiclient.Client, summary topology.GroupSummary, g *manifest.GroupOffsets) error {
	detail, _, err := client.Group(ctx, g.Name)
	if err != nil {
		return err
	}
	if detail.Incomplete {
		return errors.New("the source cannot read all of its offsets")
	}
	settings, _, err := client.GroupSettings(ctx, g.Name)
	if err != nil {
		return err
	}
	if settings != topology.DefaultGroupSettings(g.Name) {
		g.Settings = &settings
	}
	g.Topics = CommittedOffsets(detail)
	for _, topic := range summary.Topics { // it may have no offsets in them
		g.Topics = append(g.Topics, manifest.TopicOffsets{Topic: topic})
	}
	return nil
}

// CommittedOffsets returns the offsets in the description of a group.
func CommittedOffsets(detail topology.GroupDetail) (topics []manifest.TopicOffsets) {
	index := map[string]int{}
	for _, p := range detail.Partitions {
		if p.Committed == nil {
			continue
		}
		if _, known := index[p.Topic]; !known {
			index[p.Topic] = len(topics)
			topics = append(topics, manifest.TopicOffsets{Topic: p.Topic})
		}
		t := &topics[index[p.Topic]]
		t.Offsets = append(t.Offsets, [2]int64{int64(p.Partition), int64(*p.Committed)})
		t.Retries += p.Retries
	}
	return topics
}
