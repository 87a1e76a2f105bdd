package kafka

import (
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	remoteStorageConfig       = "remote.storage.enable"
	localRetentionMSConfig    = "local.retention.ms"
	localRetentionBytesConfig = "local.retention.bytes"
)

func (tc *topicConfig) isTiering() bool {
	return tc.name == remoteStorageConfig || tc.name == localRetentionMSConfig || tc.name == localRetentionBytesConfig
}

var remoteStorageField = newField(
	func(c topology.TopicConfig) *bool { return c.RemoteStorage },
	func(p *topology.TopicPatch) *topology.Change[bool] { return &p.RemoteStorage },
	func(text string) bool { return strings.EqualFold(text, "true") }, strconv.FormatBool,
)

// localLimitField is a numberField for which -2 selects the default.
func localLimitField(high int64, get func(topology.TopicConfig) *int64, at func(*topology.TopicPatch) *topology.Change[int64]) *configField {
	number := numberField(1, high, get, at)
	return &configField{get: number.get, set: func(p *topology.TopicPatch, text *string) {
		if text != nil {
			if n, _ := strconv.ParseInt(*text, 10, 64); n == -2 {
				text = nil
			}
		}
		number.set(p, text)
	}}
}

// gateTiering stores the configs of tiering only as text below Level4, as earlier releases did. They
// stay without effect until they are set again. An attempt to enable tiering is left to fail.
func (cfg *Config) gateTiering(p *topology.TopicPatch) {
	changes := map[string]bool{
		remoteStorageConfig: p.RemoteStorage.Set, localRetentionMSConfig: p.LocalRetentionMS.Set, localRetentionBytesConfig: p.LocalRetentionBytes.Set,
	}
	values := p.Apply(topology.TopicConfig{})
	for name, changed := range changes {
		if !changed || values.Tiered() || cfg.Cluster.Level() >= topology.Level4 {
			continue
		}
		if p.Kafka == nil {
			p.Kafka = map[string]*string{}
		}
		tc, _ := topicConfigNamed(name)
		p.Kafka[name] = tc.override(values)
		p.RemoteStorage, p.LocalRetentionMS, p.LocalRetentionBytes = topology.Change[bool]{}, topology.Change[int64]{}, topology.Change[int64]{}
	}
}
