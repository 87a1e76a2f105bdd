package source

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// isShare reports whether g has the state of each record instead of committed offsets. A Skein source
// lists its queues as such groups.
func isShare(g kadm.ListedGroup) bool {
	return strings.EqualFold(g.GroupType, "share") || g.ProtocolType == "share"
}

func (s *Source) describeGroups(ctx context.Context, d *Description, topics map[string]manifest.Topic) {
	listed, err := s.Admin.ListGroups(ctx)
	var names, queues []string
	for _, g := range listed.Sorted() {
		if isShare(g) {
			queues = append(queues, g.Group)
		} else if s.Groups.Match(g.Group) {
			names = append(names, g.Group)
		}
	}
	s.noteQueues(d, queues)
	if len(s.Groups) == 0 {
		return
	} else if err != nil {
		d.problem(`list groups: %v; a link without "groups" goes without committed offsets`, err)
	}
	var native []string
	if s.http != nil {
		native = s.describeNativeGroups(ctx, d, topics, listed)
	} else if d.skein {
		d.note("the groups of HTTP and Go consumers are not copied: the source is Skein, which lists them only in its HTTP API; set http-servers in the link")
	}
	for _, item := range s.Groups.unmatched(append(native, listed.Groups()...)) {
		d.note("groups: %q matches no group that the link may describe", item)
	}
	if len(names) == 0 {
		return
	}
	fetched := s.Admin.FetchManyOffsets(ctx, names...)
	configs := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		g, failed := manifest.Group{Name: name, Kafka: true}, fetched[name].Err
		for _, o := range fetched[name].Fetched.Sorted() {
			if _, ok := topics[o.Topic]; ok && o.Err != nil {
				failed = o.Err
			} else if ok && o.At >= 0 {
				g.Offsets = append(g.Offsets, manifest.Offset{Topic: o.Topic, Partition: topology.Partition(o.Partition), Offset: topology.Offset(o.At), Metadata: manifest.Metadata(o.Metadata)})
			}
		}
		if failed != nil {
			d.problem("group %s: read its offsets: %v", name, failed)
		} else if len(g.Offsets) > 0 {
			d.Groups = append(d.Groups, g)
			if kind := strings.ToLower(listed[name].GroupType); kind == "consumer" || kind == "streams" { // classic groups have no configs
				configs.Resources = append(configs.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name})
			}
		}
	}
	if len(configs.Resources) > 0 {
		s.noteGroupConfigs(ctx, d, configs)
	}
}

// noteGroupConfigs lists the configs of groups, as far as the link may describe them.
func (s *Source) noteGroupConfigs(ctx context.Context, d *Description, req *kmsg.DescribeConfigsRequest) {
	resp, err := req.RequestWith(ctx, s.Client)
	for i := 0; err == nil && i < len(resp.Resources); i++ {
		for _, c := range resp.Resources[i].Configs {
			if c.Source == kmsg.ConfigSourceGroupConfig && c.Value != nil {
				d.note("group %s: config %s=%.100s is not copied", resp.Resources[i].ResourceName, c.Name, *c.Value)
			}
		}
	}
}

// describeNativeGroups adds the groups that the Kafka protocol does not show, and returns their names.
func (s *Source) describeNativeGroups(ctx context.Context, d *Description, topics map[string]manifest.Topic, listed kadm.ListedGroups) (names []string) {
	client, err := s.connectHTTP(ctx, func(warning string) { d.problem("groups at http-servers: %s", warning) })
	var groups []topology.GroupSummary
	if err == nil {
		defer client.Close()
		groups, _, err = client.Groups(ctx)
	}
	if err != nil {
		d.problem("list groups at http-servers: %v", err)
	}
	for _, summary := range groups {
		if summary.Kafka != nil || summary.Queue != nil || isShare(listed[summary.Name]) || !s.Groups.Match(summary.Name) {
			continue
		}
		names = append(names, summary.Name)
		if !slices.ContainsFunc(summary.Topics, func(name string) bool { return topics[name].Name != "" }) {
			continue
		}
		detail, _, err := client.Group(ctx, summary.Name)
		if err == nil && detail.Incomplete {
			err = errors.New("the source cannot read all of its offsets")
		}
		var settings topology.GroupSettings
		if err == nil {
			settings, _, err = client.GroupSettings(ctx, summary.Name)
		}
		if err != nil {
			d.problem("group %s: %v", summary.Name, err)
			continue
		}
		g, retries := manifest.Group{Name: summary.Name}, 0
		for _, p := range detail.Partitions {
			if _, ok := topics[p.Topic]; ok && p.Committed != nil {
				g.Offsets, retries = append(g.Offsets, manifest.Offset{Topic: p.Topic, Partition: p.Partition, Offset: *p.Committed}), retries+p.Retries
			}
		}
		if settings != topology.DefaultGroupSettings(g.Name) {
			g.Settings = &topology.GroupSettingsChange{
				MaxDeliveries: &settings.MaxDeliveries, RetryDelay: &settings.RetryDelay, RetryDelayMax: &settings.RetryDelayMax,
				DeadLetterTopic: &settings.DeadLetterTopic, CountTimeouts: &settings.CountTimeouts,
			}
		}
		if d.Groups = append(d.Groups, g); retries > 0 {
			d.note("group %s: %d records await redelivery, which would not happen here", g.Name, retries)
		}
	}
	return names
}
