package topics

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

var noRetention = topology.TopicConfig{RetentionMS: new(int64(-1)), RetentionBytes: new(int64(-1))}

// effective returns the settings of a topic with the defaults applied.
func (c *Config) effective(own topology.TopicConfig) topology.TopicConfig {
	retention, _ := c.Defaults.Retention()
	return own.Over(retention).Over(c.Defaults.Config)
}

// EnforcedConfig is EffectiveConfig for a caller that deletes data. It has none of the cluster's
// retention limits while they are unconfirmed (T11).
func (c *Catalogue) EnforcedConfig(t topology.Topic) topology.TopicConfig {
	retention, confirmed := c.cfg.Defaults.Retention()
	if !confirmed {
		retention = noRetention
	}
	return t.Config.Over(retention).Over(c.cfg.Defaults.Config)
}

// ageLimit returns the age above which the records of t expire, or 0 for none. Imported records keep
// their append times, but their age counts from the creation of t at the earliest (A22). A mirror is younger
// than its source, so it also keeps what a restored source keeps.
func (c *Config) ageLimit(t *topology.Topic, retention time.Duration) (time.Duration, data.Grace) {
	isImported := t.Import.Source != ""
	if isImported && c.Age(t.Created) <= retention {
		return 0, data.Grace{Limit: retention, Elapsed: c.Age(t.Created)}
	}
	return retention, data.Grace{}
}
