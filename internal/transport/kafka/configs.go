package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type configEntry = kmsg.DescribeConfigsResponseResourceConfig

// configResource identifies a topic or a broker.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// configsAPI describes topic and broker configs, and changes those of topics.
type configsAPI struct{ cfg *Config }

func (a configsAPI) apis() []api {
	return []api{handle(0, 4, a.describeConfigs), handle(0, 2, a.alterConfigs), handle(0, 1, a.incrementalAlterConfigs)}
}

func (a configsAPI) describeConfigs(ctx context.Context, c *call, req *kmsg.DescribeConfigsRequest) kmsg.Response {
	type resource = kmsg.DescribeConfigsRequestResource
	key := func(r resource) configResource { return configResource{r.ResourceType, r.ResourceName} }
	results := eachResource(ctx, req.Resources, key, func(ctx context.Context, in resource, _ error) kmsg.DescribeConfigsResponseResource {
		entries, err := a.entries(ctx, c, key(in))
		out := kmsg.DescribeConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName}
		out.ErrorCode, out.ErrorMessage = topicAdminErrors.describe(err)
		for _, e := range entries {
			if !req.IncludeSynonyms {
				e.ConfigSynonyms = nil
			}
			if len(in.ConfigNames) == 0 || slices.Contains(in.ConfigNames, e.Name) {
				out.Configs = append(out.Configs, e)
			}
		}
		return out
	})
	return &kmsg.DescribeConfigsResponse{Resources: results}
}

func (a configsAPI) entries(ctx context.Context, c *call, r configResource) ([]configEntry, error) {
	switch {
	case r.kind == kmsg.ConfigResourceTypeTopic:
		t, err := a.findTopic(ctx, c, core.OpDescribeConfigs, r.name)
		if err != nil {
			return nil, err
		}
		return a.cfg.topicConfigEntries(t.Config), nil
	case r.kind != kmsg.ConfigResourceTypeBroker:
		return nil, withCode(kerr.InvalidRequest, errors.New("only topics and brokers have configs"))
	case a.cfg.Guard != nil && !a.cfg.Guard.Authorizer.Permits(c.caller, core.OpDescribeConfigs, core.ResourceCluster, ""):
		return nil, kerr.ClusterAuthorizationFailed
	case r.name == "":
		return nil, nil // there are no dynamic cluster-wide configs
	case r.name != strconv.Itoa(int(a.cfg.Self)):
		return nil, withCode(kerr.InvalidRequest, fmt.Errorf("this is broker %d, not %.40q", a.cfg.Self, r.name))
	}
	return a.brokerEntries(), nil
}

// findTopic looks up a topic for a caller who has op on it. As in Kafka, the config operations neither
// need nor imply describe, which an ordinary lookup checks.
func (a configsAPI) findTopic(ctx context.Context, c *call, op core.Operation, name string) (topology.Topic, error) {
	if a.cfg.Guard == nil || topology.CheckTopicName(name, false) != nil { // no ACL applies to such a name
		return a.cfg.findTopic(ctx, c, name)
	}
	if err := a.cfg.Guard.Authorizer.Authorize(c.caller, op, core.ResourceTopic, name); err != nil {
		return topology.Topic{}, err
	}
	return a.cfg.Core.Fetcher.FindTopic(ctx, core.Caller{Principal: core.Superuser}, name)
}

// topicConfigEntries describes all configs of a topic. Synonyms are in order of precedence.
func (cfg *Config) topicConfigEntries(config topology.TopicConfig) []configEntry {
	type synonym = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym
	entries := make([]configEntry, len(topicConfigs))
	for i := range topicConfigs {
		tc := &topicConfigs[i]
		own, fallback := tc.get(config), cfg.defaultOf(tc)
		e := configEntry{Name: tc.name, Value: cmp.Or(own, fallback), ConfigType: tc.kind, Source: kmsg.ConfigSourceDefaultConfig, IsDefault: true}
		// The partitioner is never an override, so that tools do not copy it to a Kafka cluster.
		if e.ReadOnly = tc.name == partitionerConfig; own != nil && !e.ReadOnly {
			e.Source, e.IsDefault = kmsg.ConfigSourceDynamicTopicConfig, false
			e.ConfigSynonyms = []synonym{{Name: tc.name, Value: own, Source: e.Source}}
		}
		if tc.synonym != "" {
			e.ConfigSynonyms = append(e.ConfigSynonyms, synonym{Name: tc.synonym, Value: fallback, Source: kmsg.ConfigSourceDefaultConfig})
		}
		entries[i] = e
	}
	return entries
}

func (a configsAPI) brokerEntries() (entries []configEntry) {
	add := func(name string, kind kmsg.ConfigType, source kmsg.ConfigSource, value any) {
		text := new(fmt.Sprint(value))
		entries = append(entries, configEntry{
			Name: name, Value: text, ConfigType: kind, ReadOnly: true, Source: source, IsDefault: source == kmsg.ConfigSourceDefaultConfig,
			ConfigSynonyms: []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: name, Value: text, Source: source}},
		})
	}
	const static = kmsg.ConfigSourceStaticBrokerConfig
	add("broker.id", kmsg.ConfigTypeInt, static, a.cfg.Self)
	add("node.id", kmsg.ConfigTypeInt, static, a.cfg.Self)
	for _, b := range a.cfg.Cluster.Brokers() {
		if b.Ordinal == a.cfg.Self {
			add("advertised.listeners", kmsg.ConfigTypeList, static, a.securityProtocol()+"://"+net.JoinHostPort(b.Host, fmt.Sprint(b.Port)))
		}
	}
	add("auto.create.topics.enable", kmsg.ConfigTypeBoolean, static, a.cfg.TopicDefaults.AutoCreate)
	add("delete.topic.enable", kmsg.ConfigTypeBoolean, static, true)
	add("num.partitions", kmsg.ConfigTypeInt, static, a.cfg.TopicDefaults.Partitions())
	add("default.replication.factor", kmsg.ConfigTypeInt, static, a.cfg.replicationFactor())
	add("socket.request.max.bytes", kmsg.ConfigTypeInt, static, a.cfg.MaxRequestBytes)
	add("max.connections", kmsg.ConfigTypeInt, static, a.cfg.MaxConnections)
	for i, tc := range topicConfigs {
		if tc.synonym != "" {
			add(tc.synonym, tc.kind, kmsg.ConfigSourceDefaultConfig, *a.cfg.defaultOf(&topicConfigs[i]))
		}
	}
	return entries
}

func (a configsAPI) securityProtocol() string {
	protocol := "PLAINTEXT"
	if a.cfg.TLS.Enabled() {
		protocol = "SSL"
	}
	if a.cfg.Guard != nil {
		return "SASL_" + protocol
	}
	return protocol
}

// alterConfigs replaces all of a topic's overrides. The partitioner is kept.
func (a configsAPI) alterConfigs(ctx context.Context, c *call, req *kmsg.AlterConfigsRequest) kmsg.Response {
	type resource = kmsg.AlterConfigsRequestResource
	key := func(r resource) configResource { return configResource{r.ResourceType, r.ResourceName} }
	results := eachResource(ctx, req.Resources, key, func(ctx context.Context, in resource, err error) kmsg.AlterConfigsResponseResource {
		var changes configChanges
		for _, e := range in.Configs {
			changes.set(e.Name, e.Value)
		}
		for _, tc := range topicConfigs {
			if tc.name != partitionerConfig && !slices.Contains(changes.names, tc.name) {
				changes.set(tc.name, nil)
			}
		}
		if err = cmp.Or(err, checkAlterable(in.ResourceType), changes.err); err == nil {
			err = a.cfg.updateTopic(ctx, c, in.ResourceName, changes.patch, req.ValidateOnly)
		}
		code, message := topicAdminErrors.describe(err)
		return kmsg.AlterConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName, ErrorCode: code, ErrorMessage: message}
	})
	return &kmsg.AlterConfigsResponse{Resources: results}
}

func checkAlterable(kind kmsg.ConfigResourceType) error {
	if kind == kmsg.ConfigResourceTypeTopic {
		return nil
	}
	return withCode(kerr.InvalidRequest, errors.New("only topic configs can be changed; brokers are configured with flags or environment variables"))
}

func (a configsAPI) incrementalAlterConfigs(ctx context.Context, c *call, req *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	type resource = kmsg.IncrementalAlterConfigsRequestResource
	key := func(r resource) configResource { return configResource{r.ResourceType, r.ResourceName} }
	results := eachResource(ctx, req.Resources, key, func(ctx context.Context, in resource, err error) kmsg.IncrementalAlterConfigsResponseResource {
		if err = cmp.Or(err, checkAlterable(in.ResourceType)); err == nil {
			err = a.alterIncrementally(ctx, c, in, req.ValidateOnly)
		}
		code, message := topicAdminErrors.describe(err)
		return kmsg.IncrementalAlterConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName, ErrorCode: code, ErrorMessage: message}
	})
	return &kmsg.IncrementalAlterConfigsResponse{Resources: results}
}

func (a configsAPI) alterIncrementally(ctx context.Context, c *call, in kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	t, err := a.findTopic(ctx, c, core.OpAlterConfigs, in.ResourceName)
	if err != nil {
		return err
	}
	var changes configChanges
	for _, e := range in.Configs {
		value, err := a.valueAfter(e, t.Config)
		if err != nil {
			return err
		}
		if changes.set(e.Name, value); changes.err != nil {
			return changes.err
		}
	}
	return a.cfg.updateTopic(ctx, c, t.Name, changes.patch, validateOnly)
}

// valueAfter returns the value that results from an operation, or nil for the default.
func (a configsAPI) valueAfter(e kmsg.IncrementalAlterConfigsRequestResourceConfig, current topology.TopicConfig) (*string, error) {
	tc, err := topicConfigNamed(e.Name)
	switch {
	case err != nil, e.Op == kmsg.IncrementalAlterConfigOpDelete:
		return nil, err
	case e.Value == nil:
		return nil, withCode(kerr.InvalidRequest, fmt.Errorf("config %s: the value is null", e.Name))
	case e.Op == kmsg.IncrementalAlterConfigOpSet:
		return e.Value, nil
	case e.Op != kmsg.IncrementalAlterConfigOpAppend && e.Op != kmsg.IncrementalAlterConfigOpSubtract:
		return nil, withCode(kerr.InvalidRequest, fmt.Errorf("config %s: unknown operation %d", e.Name, e.Op))
	case tc.kind != kmsg.ConfigTypeList || len(*e.Value) > maxConfigBytes:
		return nil, core.Invalid("config %s: append and subtract need a list of at most %d bytes", e.Name, maxConfigBytes)
	}
	split := func(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }
	operands := split(*e.Value)
	items := slices.DeleteFunc(split(*cmp.Or(tc.get(current), a.cfg.defaultOf(tc))), func(item string) bool { return slices.Contains(operands, item) })
	if e.Op == kmsg.IncrementalAlterConfigOpAppend {
		items = append(items, operands...)
	}
	return new(strings.Join(items, ",")), nil
}
