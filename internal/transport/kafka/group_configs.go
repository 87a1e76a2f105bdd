package kafka

import (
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

func (a configsAPI) groupEntries(ctx context.Context, c *call, group string) ([]configEntry, error) {
	config, err := a.cfg.Core.KafkaGroups.GroupConfig(ctx, c.caller, group)
	if err != nil || a.cfg.Cluster.Level() < topology.Level4 {
		return nil, groupConfigError(err)
	}
	entry := func(name, doc string, own int32, fallback time.Duration) configEntry {
		e := configEntry{Name: name, Value: new(fmt.Sprint(fallback.Milliseconds())), ConfigType: kmsg.ConfigTypeInt, Documentation: &doc}
		e.Source, e.IsDefault = kmsg.ConfigSourceDefaultConfig, own == 0
		e.ConfigSynonyms = []configSynonym{{Name: "group." + name, Value: e.Value, Source: e.Source}}
		if own != 0 {
			e.Value, e.Source = new(fmt.Sprint(own)), kmsg.ConfigSourceGroupConfig
			e.ConfigSynonyms = append([]configSynonym{{Name: name, Value: e.Value, Source: e.Source}}, e.ConfigSynonyms...)
		}
		return e
	}
	var defaults core.KafkaGroupConfig
	return []configEntry{
		entry(heartbeatIntervalConfig, "How often a member of the consumer protocol sends a heartbeat.", config.HeartbeatMS, defaults.HeartbeatInterval()),
		entry(sessionTimeoutConfig, "How long such a member may go without a heartbeat.", config.SessionMS, defaults.SessionTimeout()),
	}, nil
}

func (a configsAPI) alterGroup(ctx context.Context, c *call, in kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) error {
	patch := core.KafkaGroupConfigPatch{ValidateOnly: validateOnly}
	fields := map[string]**int32{sessionTimeoutConfig: &patch.SessionMS, heartbeatIntervalConfig: &patch.HeartbeatMS}
	for _, e := range in.Configs {
		field := fields[e.Name]
		ms, err := strconv.ParseInt(strings.TrimSpace(emptyIfNull(e.Value)), 10, 32)
		switch {
		case field == nil && e.Op == kmsg.IncrementalAlterConfigOpDelete:
		case field == nil:
			return withCode(kerr.InvalidConfig, fmt.Errorf("unknown group config %.80q; use %s or %s", e.Name, sessionTimeoutConfig, heartbeatIntervalConfig))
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
	err := a.cfg.Core.KafkaGroups.AlterGroupConfig(ctx, c.caller, in.ResourceName, patch)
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
