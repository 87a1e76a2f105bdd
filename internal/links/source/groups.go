package source

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxGroupListBytes bounds the names in one request for offsets.
const maxGroupListBytes = 32 << 10

// isShare reports whether g has the state of each record instead of committed offsets. A Skein source
// lists its queues as such groups.
func isShare(g kadm.ListedGroup) bool {
	return strings.EqualFold(g.GroupType, "share") || g.ProtocolType == "share"
}

// DescribeGroups returns the Groups that belong to a result of DescribeTopics.
func (s *Source) DescribeGroups(ctx context.Context, topics *Description) *Description {
	d := topics.part()
	if len(d.found) > 0 {
		s.describeGroups(ctx, d)
	}
	return d
}

func (s *Source) describeGroups(ctx context.Context, d *Description) {
	listed, err := s.Admin.ListGroups(ctx)
	var names, unselected []string
	for _, g := range listed.Sorted() {
		switch {
		case isShare(g):
			d.queues = append(d.queues, g.Group)
		case s.Groups.Match(g.Group):
			names = append(names, g.Group)
		default:
			unselected = append(unselected, g.Group)
		}
	}
	if len(s.Groups) == 0 {
		d.note("the link selects no groups, so no committed offsets are copied")
		return
	}
	if err != nil {
		d.problem(`list groups: %v; a link with "groups: []" goes without committed offsets`, err)
	}
	var native []string
	if s.http != nil {
		var others []string
		native, others = s.describeNativeGroups(ctx, d, listed)
		unselected = append(unselected, others...)
	} else if d.skein {
		d.note("the groups of HTTP and Go consumers are not copied, so they would skip or repeat records: " +
			"the source is Skein, which lists them only in its HTTP API; set http-servers in the link")
	}
	d.noteUnselected("groups", unselected)
	for _, item := range s.Groups.unmatched(append(native, listed.Groups()...)) {
		d.note("groups: %q matches no group that the link may describe", item)
	}
	if len(names) == 0 {
		return
	}
	fetched := s.fetchOffsets(ctx, names)
	configs := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		g, failed := manifest.Group{Name: name, Kafka: true}, fetched[name].Err
		for _, o := range fetched[name].Fetched.Sorted() {
			if _, ok := d.found[o.Topic]; ok && o.Err != nil {
				failed = o.Err
			} else if ok && o.At >= 0 {
				g.Offsets = append(g.Offsets, manifest.Offset{Topic: o.Topic, Partition: topology.Partition(o.Partition), Offset: topology.Offset(o.At), Metadata: manifest.Metadata(o.Metadata)})
			}
		}
		if errors.Is(failed, kerr.GroupAuthorizationFailed) {
			d.problem(`group %s: read its offsets: not authorized; grant the link's principal Describe on it, or exclude it in "groups"`, name)
		} else if failed != nil {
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

// fetchOffsets returns a response for each group. A Skein source leaves out the groups that do not fit into
// one response, and would leave out the same ones each time, so it asks for those again.
func (s *Source) fetchOffsets(ctx context.Context, groups []string) kadm.FetchOffsetsResponses {
	all := kadm.FetchOffsetsResponses{}
	for _, names := range splitNames(groups, maxGroupListBytes) {
		for len(names) > 0 {
			maps.Copy(all, s.Admin.FetchManyOffsets(ctx, names...))
			asked := len(names)
			names = slices.DeleteFunc(names, func(name string) bool { return !errors.Is(all[name].Err, kerr.CoordinatorLoadInProgress) })
			if len(names) == asked {
				break
			}
		}
	}
	return all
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
