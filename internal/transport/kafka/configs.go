package kafka

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	configEntry   = kmsg.DescribeConfigsResponseResourceConfig
	configSynonym = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym
)

// configResource identifies a topic, a group or a broker.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

func describeConfigs(ctx context.Context, c *call, req *kmsg.DescribeConfigsRequest) kmsg.Response {
	type resource = kmsg.DescribeConfigsRequestResource
	key := func(r resource) configResource { return configResource{r.ResourceType, r.ResourceName} }
	results := eachResource(ctx, req.Resources, key, func(ctx context.Context, in resource, _ error) kmsg.DescribeConfigsResponseResource {
		entries, err := configEntries(ctx, c, key(in))
		out := kmsg.DescribeConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName}
		out.ErrorCode, out.ErrorMessage = topicAdminErrors.describe(err)
		for _, e := range entries {
			if !req.IncludeSynonyms {
				e.ConfigSynonyms = nil
			}
			if !req.IncludeDocumentation {
				e.Documentation = nil
			}
			if len(in.ConfigNames) == 0 || slices.Contains(in.ConfigNames, e.Name) {
				out.Configs = append(out.Configs, e)
			}
		}
		return out
	})
	return &configsResponse{kmsg.DescribeConfigsResponse{Resources: results}}
}

func configEntries(ctx context.Context, c *call, r configResource) ([]configEntry, error) {
	switch {
	case r.kind == kmsg.ConfigResourceTypeTopic:
		t, err := findTopicFor(ctx, c, core.OpDescribeConfigs, r.name)
		if err != nil {
			return nil, err
		}
		entries := c.cfg.topicConfigEntries(t.Config)
		entries = append(entries, keyOrderEntries(&t, c.software == topology.LinkSoftware)...)
		if c.software == topology.LinkSoftware {
			scopes := strings.Trim(c.caller.Principal+"\n"+t.Import.ProducerScopes, "\n")
			entries = append(entries, configEntry{Name: topology.ProducerScopesConfig, Value: &scopes, ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig})
			entries = append(entries, retainUnsettledEntry(t.Config))
			entries = append(entries, configEntry{Name: topology.FormerIDsConfig, Value: new(t.Import.Lineage()), ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig})
			if t.Margins != nil {
				margins, _ := json.Marshal(t.Margins) // numbers always encode
				entries = append(entries, configEntry{Name: topology.MarginsConfig, Value: new(string(margins)), ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig})
			}
		}
		return entries, nil
	case !slices.Contains(configResourceTypes, r.kind):
		return nil, withCode(kerr.InvalidRequest, fmt.Errorf("unknown resource type %d", r.kind))
	case r.kind == kmsg.ConfigResourceTypeGroupConfig:
		return groupEntries(ctx, c, r.name)
	case !c.permits(core.OpDescribeConfigs, core.ResourceCluster, ""):
		return nil, kerr.ClusterAuthorizationFailed
	case r.kind == kmsg.ConfigResourceTypeClientMetrics:
		return nil, nil // there are no subscriptions
	case r.kind == kmsg.ConfigResourceTypeBroker && r.name == "":
		return c.cfg.topicDefaultEntries(true), nil
	case r.name != strconv.Itoa(int(c.cfg.Self)):
		return nil, withCode(kerr.InvalidRequest, fmt.Errorf("this is broker %d, not %.40q", c.cfg.Self, r.name))
	case r.kind == kmsg.ConfigResourceTypeBrokerLogger:
		return nil, nil // there are no named loggers
	}
	return c.cfg.brokerEntries(), nil
}

// retainUnsettledEntry reports a stored value as an override, which is how a link tells false from unset.
func retainUnsettledEntry(config topology.TopicConfig) configEntry {
	e := configEntry{Name: topology.RetainUnsettledConfig, Value: new("false"), ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig}
	if config.RetainUnsettled != nil {
		e.Value = new(strconv.FormatBool(*config.RetainUnsettled))
		e.Source = kmsg.ConfigSourceDynamicTopicConfig
	}
	return e
}

var configResourceTypes = []kmsg.ConfigResourceType{
	kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
	kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig,
}

// listConfigResources lists topics and brokers. Version 0 asks only for client metrics subscriptions.
func listConfigResources(ctx context.Context, c *call, req *kmsg.ListConfigResourcesRequest) kmsg.Response {
	resp := &kmsg.ListConfigResourcesResponse{}
	fail := func(err error) kmsg.Response {
		return &kmsg.ListConfigResourcesResponse{ErrorCode: topicAdminErrors.code(err)}
	}
	wants := func(kind kmsg.ConfigResourceType) bool {
		return req.Version > 0 && (len(req.ResourceTypes) == 0 || slices.Contains(req.ResourceTypes, int8(kind)))
	}
	add := func(kind kmsg.ConfigResourceType, name string) {
		resp.ConfigResources = append(resp.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)})
	}
	if !c.permits(core.OpDescribeConfigs, core.ResourceCluster, "") {
		return fail(kerr.ClusterAuthorizationFailed)
	}
	for _, kind := range req.ResourceTypes {
		if !slices.Contains(configResourceTypes, kmsg.ConfigResourceType(kind)) {
			return fail(kerr.UnsupportedVersion)
		}
	}
	for _, kind := range []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger} {
		if wants(kind) {
			for _, b := range c.cfg.Cluster.Brokers() {
				add(kind, strconv.Itoa(int(b.Ordinal)))
			}
		}
	}
	if wants(kmsg.ConfigResourceTypeTopic) {
		topics, err := c.cfg.Core.Metadata.ListTopics(ctx, c.caller)
		if err != nil {
			return fail(err)
		}
		for _, t := range topics {
			add(kmsg.ConfigResourceTypeTopic, t.Name)
		}
	}
	return resp
}

// findTopicFor looks up a topic for a caller who has op on it. As in Kafka, the config operations neither
// need nor imply describe, which an ordinary lookup checks.
func findTopicFor(ctx context.Context, c *call, op core.Operation, name string) (topology.Topic, error) {
	if c.cfg.Guard == nil || topology.CheckTopicName(name, false) != nil { // no ACL applies to such a name
		return c.findTopic(ctx, name)
	}
	if err := c.cfg.Guard.Authorizer.Authorize(c.caller, op, core.ResourceTopic, name); err != nil {
		return topology.Topic{}, err
	}
	return c.cfg.Core.Fetcher.FindTopic(ctx, core.Caller{Principal: core.Superuser}, name)
}

// topicConfigEntries describes all configs of a topic, and then those that only it has.
func (cfg *Config) topicConfigEntries(config topology.TopicConfig) []configEntry {
	entries := make([]configEntry, len(topicConfigs))
	for i := range topicConfigs {
		entries[i] = cfg.topicConfigEntry(&topicConfigs[i], config)
	}
	for _, name := range slices.Sorted(maps.Keys(config.KafkaConfigs())) {
		isListed := slices.ContainsFunc(topicConfigs, func(tc topicConfig) bool { return tc.name == name })
		if !isListed && name != topology.KeepKeyOrderConfig { // see keyOrderEntries
			tc, _ := topicConfigNamed(name)
			entries = append(entries, cfg.topicConfigEntry(tc, config))
		}
	}
	return entries
}

// topicConfigEntry lists the synonyms in order of precedence.
func (cfg *Config) topicConfigEntry(tc *topicConfig, config topology.TopicConfig) configEntry {
	own, fallback := tc.override(config), cfg.defaultOf(tc)
	e := configEntry{Name: tc.name, Value: cmp.Or(own, fallback), ConfigType: tc.values.kind, Source: tc.defaultSource(), Documentation: &tc.doc}
	// The partitioner is never an override, so that tools do not copy it to a Kafka cluster.
	if e.ReadOnly = tc.name == partitionerConfig; own != nil && !e.ReadOnly {
		e.Source = kmsg.ConfigSourceDynamicTopicConfig
		e.ConfigSynonyms = []configSynonym{{Name: tc.name, Value: own, Source: e.Source}}
	}
	if tc.synonym != "" && (*fallback != tc.fallback || !slices.Contains(unsetSynonyms, tc.synonym)) {
		e.ConfigSynonyms = append(e.ConfigSynonyms, configSynonym{Name: tc.synonym, Value: fallback, Source: tc.defaultSource()})
	}
	e.IsDefault = e.Source == kmsg.ConfigSourceDefaultConfig
	return e
}

// unsetSynonyms have no default in Kafka, which lists them only if a broker sets them.
var unsetSynonyms = []string{"log.retention.ms", "log.roll.ms", "log.roll.jitter.ms", "log.flush.interval.ms"}

// defaultSource reports min.insync.replicas as a cluster-wide default, as Kafka 4 does.
func (tc *topicConfig) defaultSource() kmsg.ConfigSource {
	if tc.name == topology.ConfigMinInSyncReplicas {
		return kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	return kmsg.ConfigSourceDefaultConfig
}

func alterConfigs(ctx context.Context, c *call, req *kmsg.AlterConfigsRequest) kmsg.Response {
	type resource = kmsg.AlterConfigsRequestResource
	key := func(r resource) configResource { return configResource{r.ResourceType, r.ResourceName} }
	results := eachResource(ctx, req.Resources, key, func(ctx context.Context, in resource, err error) kmsg.AlterConfigsResponseResource {
		if err = cmp.Or(err, checkAlterable(in.ResourceType)); err == nil {
			err = replaceConfigs(ctx, c, in, req.ValidateOnly)
		}
		code, message := topicAdminErrors.describe(err)
		return kmsg.AlterConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName, ErrorCode: code, ErrorMessage: message}
	})
	return &kmsg.AlterConfigsResponse{Resources: results}
}

// replaceConfigs replaces all of a topic's overrides.
func replaceConfigs(ctx context.Context, c *call, in kmsg.AlterConfigsRequestResource, validateOnly bool) error {
	t, err := findTopicFor(ctx, c, core.OpAlterConfigs, in.ResourceName)
	if err != nil {
		return err
	}
	var changes []configChange
	for _, e := range in.Configs {
		changes = append(changes, configChange{e.Name, e.Value})
	}
	patch, err := c.cfg.configPatch(t.Config, changes)
	if err != nil {
		return err
	}
	resetOthers(&patch, t.Config, changes)
	return c.updateTopic(ctx, t.Name, patch, validateOnly)
}

func checkAlterable(kind kmsg.ConfigResourceType) error {
	if kind == kmsg.ConfigResourceTypeTopic {
		return nil
	}
	return withCode(kerr.InvalidRequest, errors.New("only topic configs, and group configs incrementally, can be changed; brokers are configured with flags or environment variables"))
}

func incrementalAlterConfigs(ctx context.Context, c *call, req *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	type resource = kmsg.IncrementalAlterConfigsRequestResource
	key := func(r resource) configResource { return configResource{r.ResourceType, r.ResourceName} }
	results := eachResource(ctx, req.Resources, key, func(ctx context.Context, in resource, err error) kmsg.IncrementalAlterConfigsResponseResource {
		if err == nil && in.ResourceType == kmsg.ConfigResourceTypeGroupConfig {
			err = alterGroup(ctx, c, in, req.ValidateOnly)
		} else if err = cmp.Or(err, checkAlterable(in.ResourceType)); err == nil {
			err = alterIncrementally(ctx, c, in, req.ValidateOnly)
		}
		code, message := topicAdminErrors.describe(err)
		return kmsg.IncrementalAlterConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName, ErrorCode: code, ErrorMessage: message}
	})
	return &kmsg.IncrementalAlterConfigsResponse{Resources: results}
}

func alterIncrementally(ctx context.Context, c *call, in kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	t, err := findTopicFor(ctx, c, core.OpAlterConfigs, in.ResourceName)
	if err != nil {
		return err
	}
	var changes []configChange
	for _, e := range in.Configs {
		value, err := valueAfter(c.cfg, e, t.Config)
		if err != nil {
			return err
		}
		changes = append(changes, configChange{e.Name, value})
	}
	patch, err := c.cfg.configPatch(t.Config, changes)
	if err != nil {
		return err
	}
	return c.updateTopic(ctx, t.Name, patch, validateOnly)
}

// valueAfter returns the value that results from an operation, or nil for the default.
func valueAfter(cfg *Config, e kmsg.IncrementalAlterConfigsRequestResourceConfig, current topology.TopicConfig) (*string, error) {
	tc, _ := topicConfigNamed(e.Name)
	switch {
	case e.Op == kmsg.IncrementalAlterConfigOpDelete:
		return nil, nil
	case e.Value == nil:
		return nil, withCode(kerr.InvalidRequest, fmt.Errorf("config %s: the value is null", e.Name))
	case e.Op == kmsg.IncrementalAlterConfigOpSet:
		return e.Value, nil
	case e.Op != kmsg.IncrementalAlterConfigOpAppend && e.Op != kmsg.IncrementalAlterConfigOpSubtract:
		return nil, withCode(kerr.InvalidRequest, fmt.Errorf("config %s: unknown operation %d", e.Name, e.Op))
	case tc.values.kind != kmsg.ConfigTypeList || len(*e.Value) > maxConfigBytes:
		return nil, core.Invalid("config %s: append and subtract need a list of at most %d bytes", e.Name, maxConfigBytes)
	}
	items := splitList(*cmp.Or(tc.override(current), cfg.defaultOf(tc)))
	for _, operand := range splitList(strings.TrimSpace(*e.Value)) {
		if e.Op == kmsg.IncrementalAlterConfigOpSubtract {
			items = slices.DeleteFunc(items, func(item string) bool { return item == operand })
		} else if !slices.Contains(items, operand) {
			items = append(items, operand)
		}
	}
	return new(strings.Join(items, ",")), nil
}
