package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	sessionTimeoutConfig    = "consumer.session.timeout.ms"
	heartbeatIntervalConfig = "consumer.heartbeat.interval.ms"
)

func groupEntries(ctx context.Context, c *call, group string) ([]configEntry, error) {
	config, err := c.cfg.Core.KafkaGroups.GroupConfig(ctx, c.caller, group)
	if err != nil {
		return nil, groupConfigError(err)
	}
	entry := func(name, doc string, own int32, fallback time.Duration) configEntry {
		ms := fallback.Milliseconds()
		return groupEntry(name, kmsg.ConfigTypeInt, doc, fmt.Sprint(cmp.Or(int64(own), ms)), fmt.Sprint(ms), own != 0)
	}
	shares, err := shareEntries(ctx, c, group)
	if err != nil {
		return nil, err
	}
	var defaults core.KafkaGroupConfig
	return append([]configEntry{
		entry(heartbeatIntervalConfig, "How often a member of the consumer protocol sends a heartbeat.", config.HeartbeatMS, defaults.HeartbeatInterval()),
		entry(sessionTimeoutConfig, "How long such a member may go without a heartbeat.", config.SessionMS, defaults.SessionTimeout()),
	}, shares...), nil
}

// groupEntry describes a config. own means that the group overrides the default.
func groupEntry(name string, kind kmsg.ConfigType, doc, value, fallback string, own bool) configEntry {
	e := configEntry{Name: name, Value: &value, ConfigType: kind, Documentation: &doc, Source: kmsg.ConfigSourceDefaultConfig, IsDefault: !own}
	e.ConfigSynonyms = []configSynonym{{Name: name, Value: &fallback, Source: e.Source}}
	if kind == kmsg.ConfigTypeInt { // in Kafka, a broker config holds the default of each number
		e.ConfigSynonyms[0].Name = "group." + name
	}
	if own {
		e.Source = kmsg.ConfigSourceGroupConfig
		e.ConfigSynonyms = append([]configSynonym{{Name: name, Value: e.Value, Source: e.Source}}, e.ConfigSynonyms...)
	}
	return e
}

// alterGroup changes the configs of both types of group that can have a name, unless one is invalid.
func alterGroup(ctx context.Context, c *call, in kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	all := in.Configs
	var shares []kmsg.IncrementalAlterConfigsRequestResourceConfig
	in.Configs = nil
	for _, e := range all {
		if shareConfigNamed(e.Name) != nil {
			shares = append(shares, e)
		} else {
			in.Configs = append(in.Configs, e)
		}
	}
	if shares != nil {
		var err error
		if in.Configs != nil {
			err = alterConsumerGroup(ctx, c, in, true)
		}
		if err == nil {
			err = alterShareGroup(ctx, c, in.ResourceName, shares, validateOnly)
		}
		if err != nil || in.Configs == nil {
			return err
		}
	}
	return alterConsumerGroup(ctx, c, in, validateOnly)
}

func alterConsumerGroup(ctx context.Context, c *call, in kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	patch := core.KafkaGroupConfigPatch{ValidateOnly: validateOnly}
	fields := map[string]**int32{sessionTimeoutConfig: &patch.SessionMS, heartbeatIntervalConfig: &patch.HeartbeatMS}
	for _, e := range in.Configs {
		field := fields[e.Name]
		ms, err := strconv.ParseInt(strings.TrimSpace(emptyIfNull(e.Value)), 10, 32)
		switch {
		case field == nil && e.Op == kmsg.IncrementalAlterConfigOpDelete:
		case field == nil:
			return withCode(kerr.InvalidConfig, fmt.Errorf("unknown group config %.80q; describe the group's configs for a list", e.Name))
		case *field != nil:
			return withCode(kerr.InvalidRequest, fmt.Errorf("config %s is given twice", e.Name))
		case e.Op == kmsg.IncrementalAlterConfigOpDelete:
			*field = new(int32(0))
		case e.Op != kmsg.IncrementalAlterConfigOpSet || err != nil || ms <= 0:
			return withCode(kerr.InvalidConfig, fmt.Errorf("config %s must be set to a positive number of milliseconds", e.Name))
		default:
			*field = new(int32(ms))
		}
	}
	err := c.cfg.Core.KafkaGroups.AlterGroupConfig(ctx, c.caller, in.ResourceName, patch)
	if errors.Is(err, topology.ErrInvalid) && topology.CheckKafkaGroupID(in.ResourceName) == nil {
		return withCode(kerr.InvalidConfig, err)
	}
	return groupConfigError(err)
}

func groupConfigError(err error) error {
	if errors.Is(err, topology.ErrForbidden) || errors.Is(err, topology.ErrUnauthenticated) {
		return withCode(kerr.GroupAuthorizationFailed, err)
	}
	return err
}
