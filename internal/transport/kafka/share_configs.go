package kafka

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareConfig describes a group config of share groups. Its text is stored in the queue's KafkaConfigs.
// If it stands for one of the queue's settings, that setting decides, because HTTP can change it too.
type shareConfig struct {
	name     string
	values   valueType
	fallback string
	doc      string

	setting string                                 // the JSON field, or empty
	parse   func(text string) any                  // returns the setting's value
	format  func(s *topology.QueueSettings) string // returns the config's value
}

func parseNumber(text string) any {
	n, _ := strconv.Atoi(text) // valueType has checked it
	return n
}

var (
	milliseconds = intIn(1, math.MaxInt32)
	isoDuration  = regexp.MustCompile(`^by_duration:(?i:P(?:(\d+D))?(?:T(\d+H)?(\d+M)?(\d+(?:\.\d+)?S)?)?)$`)
	offsetReset  = valueType{kmsg.ConfigTypeString, func(text string) bool { return parseOffsetReset(text) != "" },
		"earliest, latest, or by_duration: and an ISO 8601 duration such as PT1H"}
)

// parseOffsetReset returns the setting from, or "" if text is invalid.
func parseOffsetReset(text string) any {
	if m := isoDuration.FindStringSubmatch(text); m != nil {
		if d, err := units.ParseDuration(strings.ToLower(strings.Join(m[1:], ""))); err == nil {
			return d.String()
		}
	} else if text == topology.SeekEarliest || text == topology.SeekLatest {
		return text
	}
	return ""
}

// formatOffsetReset leaves a time as it is. Kafka cannot express one.
func formatOffsetReset(s *topology.QueueSettings) string {
	if d, err := units.ParseDuration(s.From); err == nil {
		return fmt.Sprintf("by_duration:PT%sS", strconv.FormatFloat(d.Abs().Seconds(), 'f', -1, 64))
	}
	return s.From
}

const isolationConfig = "share.isolation.level"

var shareConfigs = []shareConfig{
	{"share.auto.offset.reset", offsetReset, "latest", "Where the group starts in a new topic.", "from", parseOffsetReset, formatOffsetReset},
	{"share.record.lock.duration.ms", milliseconds, "30000", "How long a record is leased.", "lease",
		func(text string) any { return text + "ms" },
		func(s *topology.QueueSettings) string { return fmt.Sprint(time.Duration(s.Lease).Milliseconds()) }},
	{"share.delivery.count.limit", intIn(0, math.MaxInt16), "5", "How often a record is delivered. 0 is unlimited.", "maxDeliveries",
		parseNumber, func(s *topology.QueueSettings) string { return fmt.Sprint(s.MaxDeliveries) }},
	{"share.partition.max.record.locks", intIn(1, topology.MaxQueueEntries), "2000", "How many records of a partition can be leased.", "maxLeased",
		parseNumber, func(s *topology.QueueSettings) string { return fmt.Sprint(s.MaxLeased) }},
	{core.ShareLetterTopicConfig, valueType{kmsg.ConfigTypeString, func(text string) bool { return !strings.HasPrefix(text, "__") }, `a name without the prefix "__"`},
		"", "The dead-letter topic. Without one, dead records are dropped.", "deadLetterTopic",
		func(text string) any { return text }, func(s *topology.QueueSettings) string { return s.DeadLetterTopic }},
	{name: core.ShareCopyRecordConfig, values: boolean, fallback: "false", doc: "Whether a dead letter has the record's key and value."},
	{name: core.ShareRenewConfig, values: boolean, fallback: "true", doc: "Whether a member can renew its leases."},
	{name: core.ShareHeartbeatConfig, values: milliseconds, fallback: "5000", doc: "How often a member of a share group sends a heartbeat."},
	{name: core.ShareSessionConfig, values: milliseconds, fallback: "45000", doc: "How long such a member may go without a heartbeat."},
	{name: isolationConfig, values: oneOf("read_committed", "read_uncommitted"), fallback: "read_committed", doc: "Has no effect: only committed records are delivered."},
	{name: "share.assignment.interval.ms", values: intIn(0, math.MaxInt32), fallback: "0", doc: docInert},
	{name: "share.assignor.offload.enable", values: boolean, fallback: "false", doc: docInert},
}

func shareConfigNamed(name string) *shareConfig {
	if i := slices.IndexFunc(shareConfigs, func(sc shareConfig) bool { return sc.name == name }); i >= 0 {
		return &shareConfigs[i]
	}
	return nil
}

// value returns what applies to q, and whether that is not merely the default.
func (sc *shareConfig) value(q *topology.Queue) (_ string, own bool) {
	text, written := q.KafkaConfigs[sc.name]
	switch {
	case sc.setting != "":
		if actual := sc.format(&q.QueueSettings); !written || sc.parse(text) != sc.parse(actual) {
			return actual, actual != sc.fallback
		}
	case !written || sc.name == isolationConfig:
		return sc.fallback, written
	}
	return text, true
}

// findQueue returns the queue with a name, or the defaults of a new share group, to a caller who has op
// on it. Like findTopicFor, it does not need describe.
func findQueue(ctx context.Context, c *call, op core.Operation, name string) (_ topology.Queue, exists bool, _ error) {
	if g := c.cfg.Guard; g != nil {
		if err := g.Authorizer.Authorize(c.caller, op, core.ResourceGroup, name); err != nil {
			return topology.Queue{}, false, groupConfigError(err)
		}
	}
	q, err := c.cfg.Core.Queues.FindQueue(ctx, core.Caller{Principal: core.Superuser}, name)
	if errors.Is(err, topology.ErrUnknownGroup) {
		return topology.Queue{QueueSettings: topology.DefaultQueueSettings(name, true)}, false, nil
	}
	return q, true, err
}

func shareEntries(ctx context.Context, c *call, group string) (entries []configEntry, _ error) {
	q, _, err := findQueue(ctx, c, core.OpDescribeConfigs, group)
	if err != nil {
		return nil, err
	}
	for _, sc := range shareConfigs {
		value, own := sc.value(&q)
		entries = append(entries, groupEntry(sc.name, sc.values.kind, sc.doc, value, sc.fallback, own))
	}
	return entries, nil
}

// alterShareGroup changes configs that all have a shareConfig.
func alterShareGroup(ctx context.Context, c *call, group string, configs []kmsg.IncrementalAlterConfigsRequestResourceConfig, validateOnly bool) error {
	q, exists, err := findQueue(ctx, c, core.OpAlterConfigs, group)
	if err != nil {
		return err
	}
	change := core.QueueChange{Name: group, Mode: core.QueueEnsure, Kafka: true, ConfigOnly: true, KafkaConfigs: map[string]*string{}}
	settings, after := map[string]any{}, map[string]string{}
	maps.Copy(after, q.KafkaConfigs)
	for _, e := range configs {
		sc, text := shareConfigNamed(e.Name), strings.TrimSpace(emptyIfNull(e.Value))
		if sc.values.kind == kmsg.ConfigTypeBoolean {
			text = strings.ToLower(text)
		}
		var setting any // nil restores the default
		switch _, twice := change.KafkaConfigs[e.Name]; {
		case twice:
			return withCode(kerr.InvalidRequest, fmt.Errorf("config %s is given twice", e.Name))
		case e.Op == kmsg.IncrementalAlterConfigOpDelete:
			change.KafkaConfigs[e.Name] = nil
			delete(after, e.Name)
		case e.Op != kmsg.IncrementalAlterConfigOpSet || e.Value == nil || len(text) > maxConfigBytes || !sc.values.allows(text):
			return core.Invalid("config %s: must be set to %s", e.Name, sc.values.allowed)
		default:
			if change.KafkaConfigs[e.Name], after[e.Name] = &text, text; sc.setting != "" {
				setting = sc.parse(text)
			}
		}
		if sc.setting != "" {
			settings[sc.setting] = setting
		}
	}
	_, invalid := core.KafkaGroupConfigPatch{}.Apply(core.ShareTimeouts(after))
	if change.Settings, err = json.Marshal(settings); cmp.Or(invalid, err) != nil {
		return cmp.Or(invalid, err)
	}
	change.ValidateOnly = validateOnly || !exists && len(after) == 0 // deleting configs creates nothing
	_, _, err = c.cfg.Core.Queues.ChangeQueue(ctx, c.caller, change)
	return groupConfigError(err)
}
