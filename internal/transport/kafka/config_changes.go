package kafka

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/spelling"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
)

const (
	maxConfigBytes = 256 // of a name or a value
	// fullListing is how many known configs mark a request as a copy of another cluster's
	// DescribeConfigs response, as MirrorMaker sends. Kafka 2.0 already listed 26.
	fullListing = 16
)

var configName = regexp.MustCompile(`^[a-z][a-z0-9_-]*(\.[a-z0-9_-]+)+$`)

// configChange sets a topic config. A nil value restores its default.
type configChange struct {
	name  string
	value *string
}

// configPatch validates changes to a topic whose configs are current.
//
// A value that the topic already has is not validated, so that a tool can write back what it has read,
// whichever release or API stored it. Deleting an unknown config succeeds. Setting one succeeds only in
// a full listing, where it comes from a later Kafka; elsewhere it is more likely a mistake.
func (cfg *Config) configPatch(current topology.TopicConfig, changes []configChange) (patch topology.TopicPatch, _ error) {
	named, known := map[string]bool{}, 0
	for _, ch := range changes {
		if named[ch.name] {
			return patch, withCode(kerr.InvalidRequest, fmt.Errorf("config %.100s is set twice", ch.name))
		}
		named[ch.name] = true
		if _, ok := topicConfigNamed(ch.name); ok {
			known++
		}
	}
	for _, ch := range changes {
		tc, isKnown := topicConfigNamed(ch.name)
		old := tc.override(current)
		if ch.value == nil {
			if isKnown || old != nil {
				tc.put(&patch, nil)
			}
			continue
		}
		value := strings.TrimSpace(*ch.value)
		if old == nil && !isKnown {
			if err := checkUnknownConfig(ch.name, known >= fullListing); err != nil {
				return patch, err
			}
		}
		if old == nil || *old != value {
			if err := cfg.checkConfigValue(tc, value); err != nil {
				return patch, core.Invalid("config %s: %w", ch.name, err)
			}
		}
		tc.put(&patch, &value)
	}
	return patch, nil
}

func checkUnknownConfig(name string, inFullListing bool) error {
	if len(name) <= maxConfigBytes {
		for _, tc := range knownConfigs {
			if tc.synonym != "" && name == tc.synonym || spelling.Distance(strings.ToLower(name), tc.name) <= 2 {
				return core.Invalid("config: unknown topic config %q; did you mean %q?", name, tc.name)
			}
		}
		if inFullListing && configName.MatchString(name) {
			return nil
		}
	}
	return core.Invalid("config: unknown topic config %.100q", name)
}

func (cfg *Config) checkConfigValue(tc *topicConfig, value string) error {
	switch {
	case len(value) > maxConfigBytes || !utf8.ValidString(value):
		return fmt.Errorf("the value must be at most %d bytes of UTF-8", maxConfigBytes)
	case !tc.values.allows(value):
		return fmt.Errorf("%.40q must be %s", value, tc.values.allowed)
	}
	interval := cfg.Settings.FlushInterval
	n, _ := strconv.ParseInt(value, 10, 64)
	if interval > 0 && (tc.name == flushMessagesConfig && n < math.MaxInt64 || tc.name == flushMSConfig && n < interval.Milliseconds()) {
		return fmt.Errorf("%d needs brokers with flush=always; this one flushes every %s", n, interval)
	}
	return nil
}

// put adds a value to p. nil restores the default.
func (tc *topicConfig) put(p *topology.TopicPatch, value *string) {
	if tc.field != nil {
		tc.field.set(p, value)
		// The text of max.message.bytes also exempts the field from the bound of the HTTP API.
		if value == nil || tc.field.normalize(*value) == *value && tc.name != topology.ConfigMaxMessageBytes {
			return
		}
	}
	if p.Kafka == nil {
		p.Kafka = map[string]*string{}
	}
	p.Kafka[tc.name] = value
}

// resetOthers makes p, which has the given changes, restore all other defaults. It keeps the configs
// that tools do not see as overrides.
func resetOthers(p *topology.TopicPatch, current topology.TopicConfig, changes []configChange) {
	done := map[string]bool{partitionerConfig: true, topology.KeepKeyOrderConfig: true}
	for _, ch := range changes {
		done[ch.name] = true
	}
	reset := func(name string) {
		if tc, _ := topicConfigNamed(name); !done[name] {
			tc.put(p, nil)
		}
	}
	for i := range knownConfigs {
		reset(knownConfigs[i].name)
	}
	for name := range current.KafkaConfigs() {
		reset(name)
	}
}
