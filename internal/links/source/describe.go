package source

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Converter translates Kafka's metadata into Skein's.
type Converter struct {
	// Configs also returns, by name, why a config has no effect or is left out.
	Configs func(own, inherited map[string]string) (_ topology.TopicConfig, unused map[string]string)
	// ACL fails for an ACL that Skein cannot express.
	ACL func(kmsg.CreateACLsRequestCreation) (core.ACL, error)
}

// Source is a client of a link's source cluster. It is safe for concurrent use.
type Source struct {
	Link
	Client  *kgo.Client
	Admin   *kadm.Client
	convert Converter
	shared  atomic.Pointer[apiclient.Client] // see sharedClient
	exports struct{ topics, groups, jobs exportCopy }
	configs configCache
}

// Open returns a Source, which connects on demand. Call Close to release it.
func Open(l Link, convert Converter) (*Source, error) {
	client, err := kgo.NewClient(l.options...)
	if err != nil {
		return nil, fmt.Errorf("link %s: %w", l.Name, err)
	}
	return &Source{Link: l, Client: client, Admin: kadm.NewClient(client), convert: convert}, nil
}

// Close closes the connections.
func (s *Source) Close() {
	s.Client.Close()
	s.share(nil)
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
	Jobs      *manifest.Jobs // nil unless the link copies them, and could read them
	// ProducerScopes has the topology.TopicImport.ProducerScopes for each topic of a Skein source.
	ProducerScopes map[string]string
	Problems       []string              // items that could not be read, and are missing from the document
	TopicProblems  []report.TopicProblem // those of Problems that concern a single topic
	Unmatched      []string              // those of Problems that report a pattern without a topic
	Notes          []string              // what does not carry over
	// Held has, by group, the topics whose retries the source has not listed. Its offsets there are 0 (M16).
	Held map[string][]string
	// OmitsJobs means that the source is Skein, and the link does not state "jobs". Problems says so.
	OmitsJobs bool

	skein    bool // the source is a Skein cluster
	metadata map[string]kmsg.MetadataResponseTopic
	apis     *kmsg.ApiVersionsResponse // nil if unknown
	found    map[string]manifest.Topic // also those whose configs could not be read
	queues   []string                  // the share groups and queues, if the groups were listed
}

// part returns a description of the same topics, to which another part of the metadata can be added
// concurrently. d is a result of DescribeTopics.
func (d *Description) part() *Description {
	part := *d
	part.Problems = nil
	part.TopicProblems = nil
	part.Unmatched = nil
	part.Notes = nil
	return &part
}

// topicNames returns those of d.Topics, sorted.
func (d *Description) topicNames() []string {
	var names []string
	for _, t := range d.Topics {
		names = append(names, t.Name)
	}
	slices.Sort(names)
	return names
}

// lacks reports whether the source is known not to serve a request. A consumer needs few of them.
func (d *Description) lacks(key kmsg.Key) bool {
	return d.apis != nil && !slices.ContainsFunc(d.apis.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == int16(key) })
}

// featureLevel returns LevelUnknown unless the source is a Skein cluster that reports its level.
func (d *Description) featureLevel() topology.FeatureLevel {
	if d.apis == nil {
		return topology.LevelUnknown
	}
	for _, feature := range d.apis.FinalizedFeatures {
		if feature.Name == topology.KafkaLevelFeature {
			return topology.FeatureLevel(feature.MaxVersionLevel)
		}
	}
	return topology.LevelUnknown
}

// IsSupportedSkein reports whether the source is a Skein cluster that can export its metadata (M15).
func (d *Description) IsSupportedSkein() bool { return d.featureLevel() >= manifest.ExportLevel }

// isOutdatedSkein reports whether the source is known to be a Skein cluster that has no export.
// DescribeTopics reports that as one problem, and the other parts do not repeat it.
func (d *Description) isOutdatedSkein() bool {
	return d.skein && d.apis != nil && !d.IsSupportedSkein()
}

func (d *Description) problem(format string, args ...any) {
	d.Problems = append(d.Problems, fmt.Sprintf(format, args...))
}

func (d *Description) topicProblem(topic, format string, args ...any) {
	problem := report.ProblemOf(topic, format, args...)
	d.Problems = append(d.Problems, problem.Text)
	d.TopicProblems = append(d.TopicProblems, problem)
}

func (d *Description) topicNote(topic, format string, args ...any) {
	d.Notes = append(d.Notes, report.OfTopic(topic, format, args...))
}

func (d *Description) note(format string, args ...any) {
	d.Notes = append(d.Notes, fmt.Sprintf(format, args...))
}

// noteUnselected names the topics or groups that the link's setting of that name leaves out.
func (d *Description) noteUnselected(setting string, names []string) {
	const maxNamed = 20
	if len(names) == 0 {
		return
	}
	slices.Sort(names)
	list := strings.Join(names[:min(len(names), maxNamed)], ", ")
	if len(names) > maxNamed {
		list += fmt.Sprintf(" and %d more", len(names)-maxNamed)
	}
	d.note("%s that the link does not select: %s", setting, list)
}

// errNoCredentials marks a login that failed before it reached the source.
var errNoCredentials = errors.New("no credentials")

// Describe reads the source's metadata. It fails only if the source cannot list its topics.
func (s *Source) Describe(ctx context.Context) (*Description, error) {
	d, err := s.DescribeTopics(ctx)
	if err != nil {
		return nil, err
	}
	jobs := s.DescribeJobs(ctx, d)
	groups := s.DescribeGroups(ctx, d)
	acls := s.DescribeACLs(ctx, d)
	d.Jobs = jobs.Jobs
	d.Groups = groups.Groups
	d.Accounts = acls.Accounts
	d.Problems = slices.Concat(d.Problems, jobs.Problems, groups.Problems, acls.Problems)
	d.Notes = slices.Concat(d.Notes, jobs.Notes, s.UncopiedQueues(groups, jobs), groups.Notes, acls.Notes)
	return d, nil
}

// DescribeTopics is the part of Describe that reads the topics and their configs.
func (s *Source) DescribeTopics(ctx context.Context) (*Description, error) {
	meta, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, s.Client)
	if errors.Is(err, kerr.SaslAuthenticationFailed) || errors.Is(err, errNoCredentials) {
		return nil, fmt.Errorf("cannot log in at %s: %w", strings.Join(s.Servers, ", "), err)
	} else if err != nil {
		return nil, fmt.Errorf("cannot reach %s: %w", strings.Join(s.Servers, ", "), err)
	}
	d := &Description{ClusterID: *cmp.Or(meta.ClusterID, new("")), ProducerScopes: map[string]string{}, metadata: map[string]kmsg.MetadataResponseTopic{}}
	found := map[string]manifest.Topic{}
	var names, unselected []string
	for _, t := range meta.Topics {
		if t.Topic == nil || t.IsInternal {
			continue
		}
		if !s.Topics.Match(*t.Topic) {
			unselected = append(unselected, *t.Topic)
			continue
		}
		names, d.metadata[*t.Topic] = append(names, *t.Topic), t
		if err := errors.Join(kerr.ErrorForCode(t.ErrorCode), topology.CheckTopicName(*t.Topic, false)); err != nil {
			d.topicProblem(*t.Topic, "%v", err)
		} else if len(t.Partitions) > 0 {
			found[*t.Topic] = manifest.Topic{Name: *t.Topic, ID: TopicID(t.TopicID), Partitions: len(t.Partitions)}
		}
	}
	for _, item := range s.Topics.unmatched(names) {
		d.Unmatched = append(d.Unmatched, fmt.Sprintf("topics: %q matches no topic that the link may describe", item))
	}
	d.Problems = append(d.Problems, d.Unmatched...)
	d.noteUnselected("topics", unselected)
	if len(found) == 0 {
		return d, nil
	}
	if apis, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, s.Client); err == nil && apis.ErrorCode == 0 {
		d.apis = apis
	}
	d.found = found
	s.describeTopics(ctx, d, found)
	isSkein := d.skein || d.IsSupportedSkein()
	if isSkein && s.omitsJobs {
		d.OmitsJobs = true
		d.problem("%s", JobsChoice)
	}
	if d.isOutdatedSkein() {
		d.problem("the source is a Skein cluster below feature level %d, whose queues, schedules and native groups cannot be copied; "+
			`upgrade its brokers, then run "broker cluster upgrade" there`, manifest.ExportLevel)
	}
	return d, nil
}

// topicConfigs gives the topics of a source that cannot describe any configs the one that deletes nothing.
func (s *Source) topicConfigs(ctx context.Context, d *Description, names []string) (configs kadm.ResourceConfigs, _ error) {
	if !d.lacks(kmsg.DescribeConfigs) {
		return s.readConfigs(ctx, d, names)
	}
	d.note("the source cannot describe topic configs, so the mirrors have unlimited retention and otherwise this cluster's defaults")
	for _, name := range names {
		configs = append(configs, kadm.ResourceConfig{Name: name, Configs: []kadm.Config{{Key: "retention.ms", Value: new("-1")}, {Key: "retention.bytes", Value: new("-1")}}})
	}
	return configs, nil
}

func (s *Source) describeTopics(ctx context.Context, d *Description, found map[string]manifest.Topic) {
	described, err := s.topicConfigs(ctx, d, slices.Sorted(maps.Keys(found)))
	slices.SortFunc(described, func(a, b kadm.ResourceConfig) int { return strings.Compare(a.Name, b.Name) })
	inheritedNotes := map[string]bool{}                    // most topics have the same
	for _, name := range slices.Sorted(maps.Keys(found)) { // by topic, which keeps it from being promoted
		_, isRead := slices.BinarySearchFunc(described, name, func(r kadm.ResourceConfig, name string) int { return strings.Compare(r.Name, name) })
		if err != nil && !isRead {
			d.topicProblem(name, "read its configs: %v", err)
		}
	}
	for _, r := range described {
		t, ok := found[r.Name]
		if !ok || r.Err != nil {
			d.topicProblem(r.Name, "read its configs, which needs the permission DescribeConfigs: %v", r.Err)
			continue
		}
		own, inherited, isDefault := map[string]string{}, map[string]string{}, map[string]bool{}
		partitioner := string(topology.PartitionerMurmur2)
		var retainUnsettled *bool // nil unless the source has set it
		for _, c := range r.Configs {
			if c.Key == "partitioner" { // Skein reports it, and Kafka does not
				d.skein, partitioner = true, c.MaybeValue()
			} else if c.Key == topology.ProducerScopesConfig {
				d.ProducerScopes[t.Name] = c.MaybeValue()
			} else if c.Key == topology.RetainUnsettledConfig {
				if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
					retainUnsettled = new(c.MaybeValue() == "true")
				}
			} else if c.Key == topology.FormerIDsConfig {
				t.FormerIDs = c.MaybeValue()
			} else if c.Key == topology.BoundariesConfig {
				if err := json.Unmarshal([]byte(c.MaybeValue()), &t.Boundaries); err != nil {
					d.topicProblem(t.Name, "read its boundaries: %v", err)
				}
			} else if c.Key == topology.MarginsConfig {
				if err := json.Unmarshal([]byte(c.MaybeValue()), &t.Margins); err != nil {
					d.topicProblem(t.Name, "read its margins: %v", err)
				}
			} else if c.Value != nil && c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				own[c.Key] = *c.Value
			} else if c.Value != nil {
				inherited[c.Key], isDefault[c.Key] = *c.Value, c.Source == kmsg.ConfigSourceDefaultConfig
			}
		}
		if partitioner = cmp.Or(string(s.Partitioner), partitioner); partitioner != "" { // a Skein topic may lack the setting
			own["partitioner"] = partitioner
		}
		var unused map[string]string
		t.Config, unused = s.convert.Configs(own, inherited)
		t.Config.RetainUnsettled = retainUnsettled
		for _, name := range slices.Sorted(maps.Keys(unused)) {
			if value, ok := own[name]; ok {
				d.topicNote(t.Name, "config %s=%.100s: %s", name, value, unused[name])
			} else if !isDefault[name] { // the source's operator has chosen it
				inheritedNotes[fmt.Sprintf("inherited config %s=%.100s: %s", name, inherited[name], unused[name])] = true
			}
		}
		d.Topics = append(d.Topics, t)
	}
	d.Notes = append(d.Notes, slices.Sorted(maps.Keys(inheritedNotes))...)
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
