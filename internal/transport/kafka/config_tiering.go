package kafka

import (
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	remoteStorageConfig       = "remote.storage.enable"
	localRetentionMSConfig    = "local.retention.ms"
	localRetentionBytesConfig = "local.retention.bytes"
)

func isTiering(name string) bool {
	return name == remoteStorageConfig || name == localRetentionMSConfig || name == localRetentionBytesConfig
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
