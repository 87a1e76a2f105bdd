package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Converter translates Kafka's metadata into Skein's.
type Converter struct {
	// Configs also returns, by name, why a config has no effect or is left out.
	Configs func(map[string]string) (_ topology.TopicConfig, unused map[string]string)
	// ACL fails for an ACL that Skein cannot express.
	ACL func(kmsg.CreateACLsRequestCreation) (core.ACL, error)
}

// Source is a client of a link's source cluster. It is safe for concurrent use.
type Source struct {
	Link
	Client  *kgo.Client
	admin   *kadm.Client
	convert Converter
}

// Open returns a Source, which connects on demand. Call Client.Close to release it.
func Open(l Link, convert Converter) (*Source, error) {
	client, err := kgo.NewClient(l.options...)
	if err != nil {
		return nil, fmt.Errorf("link %s: %w", l.Name, err)
	}
	return &Source{Link: l, Client: client, admin: kadm.NewClient(client), convert: convert}, nil
}

// TopicID returns the manifest.Topic.ID for a topic ID, which is zero before Kafka 2.8.
func TopicID(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return kadm.TopicID(id).String()
}

// Recreated reports whether two results of TopicID prove that they name different topics. A source
// gains its IDs in an upgrade, during which only some brokers report them.
func Recreated(known, now string) bool { return known != "" && now != "" && known != now }

// Description is the part of a source's metadata that its link selects.
type Description struct {
	manifest.Document
	ClusterID string
	// ProducerScopes has the topology.TopicImport.ProducerScopes for each topic of a Skein source.
	ProducerScopes map[string]string
	Problems       []string // items that could not be read, and are missing from the document
	Notes          []string // what does not carry over

	skein bool // the source is a Skein cluster
}

func (d *Description) problem(format string, args ...any) {
	d.Problems = append(d.Problems, fmt.Sprintf(format, args...))
}

func (d *Description) note(format string, args ...any) {
	d.Notes = append(d.Notes, fmt.Sprintf(format, args...))
}

// errNoCredentials marks a login that failed before it reached the source.
var errNoCredentials = errors.New("no credentials")

// Describe reads the source's metadata. It fails only if the source cannot list its topics.
func (s *Source) Describe(ctx context.Context) (*Description, error) {
	meta, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, s.Client)
	if errors.Is(err, kerr.SaslAuthenticationFailed) || errors.Is(err, errNoCredentials) {
		return nil, fmt.Errorf("cannot log in at %s: %w", strings.Join(s.Servers, ", "), err)
	} else if err != nil {
		return nil, fmt.Errorf("cannot reach %s: %w", strings.Join(s.Servers, ", "), err)
	}
	d := &Description{ProducerScopes: map[string]string{}}
	if meta.ClusterID != nil {
		d.ClusterID = *meta.ClusterID
	}
	found, names := map[string]manifest.Topic{}, []string(nil)
	for _, t := range meta.Topics {
		if t.Topic == nil || t.IsInternal || !s.Topics.Match(*t.Topic) {
			continue
		}
		names = append(names, *t.Topic)
		if err := errors.Join(kerr.ErrorForCode(t.ErrorCode), topology.CheckTopicName(*t.Topic, false)); err != nil {
			d.problem("topic %s: %v", *t.Topic, err)
		} else if len(t.Partitions) > 0 {
			found[*t.Topic] = manifest.Topic{Name: *t.Topic, ID: TopicID(t.TopicID), Partitions: len(t.Partitions)}
		}
	}
	for _, item := range s.Topics.unmatched(names) {
		d.problem("topics: %q matches no topic that the link may describe", item)
	}
	if len(found) == 0 {
		return d, nil
	}
	s.describeTopics(ctx, d, found)
	s.describeGroups(ctx, d, found)
	if s.ACLs {
		s.describeACLs(ctx, d)
	}
	return d, nil
}

// essentialConfigs are copied even if the topic only inherits them, because Skein's defaults would
// keep or accept other records.
var essentialConfigs = []string{
	"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms",
	"max.message.bytes", "message.timestamp.type", "partitioner",
}

func (s *Source) describeTopics(ctx context.Context, d *Description, found map[string]manifest.Topic) {
	described, err := s.admin.DescribeTopicConfigs(ctx, slices.Sorted(maps.Keys(found))...)
	for _, name := range slices.Sorted(maps.Keys(found)) { // by topic, which keeps it from being promoted
		if err != nil && !slices.ContainsFunc(described, func(r kadm.ResourceConfig) bool { return r.Name == name }) {
			d.problem("topic %s: read its configs: %v", name, err)
		}
	}
	slices.SortFunc(described, func(a, b kadm.ResourceConfig) int { return strings.Compare(a.Name, b.Name) })
	for _, r := range described {
		t, ok := found[r.Name]
		if !ok || r.Err != nil {
			d.problem("topic %s: read its configs: %v", r.Name, r.Err)
			continue
		}
		configs := map[string]string{"partitioner": string(topology.PartitionerMurmur2)}
		for _, c := range r.Configs {
			d.skein = d.skein || c.Key == "partitioner" // every release reports it, and Kafka does not
			if c.Key == topology.ProducerScopesConfig {
				d.ProducerScopes[t.Name] = c.MaybeValue()
			} else if c.Key == topology.MarginsConfig {
				if err := json.Unmarshal([]byte(c.MaybeValue()), &t.Margins); err != nil {
					d.problem("topic %s: read its margins: %v", t.Name, err)
				}
			} else if c.Value != nil && (c.Source == kmsg.ConfigSourceDynamicTopicConfig || slices.Contains(essentialConfigs, c.Key)) {
				configs[c.Key] = *c.Value
			}
		}
		if configs["partitioner"] == "" { // a Skein topic without the setting
			delete(configs, "partitioner")
		}
		if s.Partitioner != "" {
			configs["partitioner"] = string(s.Partitioner)
		}
		var unused map[string]string
		t.Config, unused = s.convert.Configs(configs)
		for _, name := range slices.Sorted(maps.Keys(unused)) {
			d.note("topic %s: config %s=%.100s: %s", t.Name, name, configs[name], unused[name])
		}
		d.Topics = append(d.Topics, t)
	}
}

func (s *Source) describeGroups(ctx context.Context, d *Description, topics map[string]manifest.Topic) {
	if len(s.Groups) == 0 {
		return
	}
	listed, err := s.admin.ListGroups(ctx)
	if err != nil {
		d.problem("list groups: %v", err)
	}
	names := slices.DeleteFunc(listed.Groups(), func(name string) bool { return !s.Groups.Match(name) })
	var native []string
	if s.http != nil {
		native = s.describeNativeGroups(ctx, d, topics)
	} else if d.skein {
		d.note("the groups of HTTP and Go consumers are not copied: the source is Skein, which lists them only in its HTTP API; set http-servers in the link")
	}
	for _, item := range s.Groups.unmatched(append(native, names...)) {
		d.note("groups: %q matches no group that the link may describe", item)
	}
	if len(names) == 0 {
		return
	}
	fetched := s.admin.FetchManyOffsets(ctx, names...)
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
		}
	}
}

// Partitions returns the current number of a topic's partitions.
func (s *Source) Partitions(ctx context.Context, topic string) (int, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return 0, err
	} else if len(resp.Topics) != 1 {
		return 0, errors.New("the response omits the topic")
	}
	return len(resp.Topics[0].Partitions), kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// Offsets lists the log starts, or the high watermarks, of topics.
func (s *Source) Offsets(ctx context.Context, ends bool, topics ...string) (kadm.ListedOffsets, error) {
	if ends {
		return s.admin.ListEndOffsets(ctx, topics...)
	}
	return s.admin.ListStartOffsets(ctx, topics...)
}
