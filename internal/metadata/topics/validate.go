package topics

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ValidateCreate returns the topic that Create would create, without an ID, or else the existing
// topic of that name. It uses only this broker's view.
func (c *Catalogue) ValidateCreate(ctx context.Context, name string, partitions int, cfg topology.TopicConfig) (_ topology.Topic, isNew bool, _ error) {
	if err := cmp.Or(c.cfg.checkNew(name, partitions, cfg), c.cfg.checkArchive(cfg), c.cfg.checkLocalLimits(topology.TopicConfig{}, cfg)); err != nil {
		return topology.Topic{}, false, err
	}
	if t, ok := c.Lookup(name); ok {
		return t, false, nil
	}
	t := topology.Topic{Name: name, Partitions: cmp.Or(partitions, c.cfg.Partitions()), Config: c.cfg.withPartitioner(cfg, false), Creator: c.cfg.creator(core.CallerFrom(ctx).Principal)}
	return t, true, c.capacity.check(chargeOf(nil, &t))
}

// ValidateUpdate returns the topic as Update would leave it.
func (c *Catalogue) ValidateUpdate(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error) {
	t, err := c.Find(ctx, name)
	if err := cmp.Or(err, c.cfg.checkArchive(patch.Apply(topology.TopicConfig{}))); err != nil {
		return topology.Topic{}, err
	}
	if err := (request{Partitions: patch.Partitions}).checkWriter(&t); err != nil {
		return t, err
	}
	next, err := c.cfg.patched(t, keepingBoundaries(&t, patch))
	if err != nil {
		return next, err
	}
	if next.Config.KeepsKeyOrder() && next.Partitions > t.Partitions {
		if err := checkBoundaryLimits(&t); err != nil {
			return next, err
		}
	}
	return next, c.capacity.check(chargeOf(&t, &next))
}

func (c *Config) checkNew(name string, partitions int, cfg topology.TopicConfig) error {
	if err := topology.CheckTopicName(name, false); err != nil {
		return err
	}
	if partitions != 0 {
		if err := topology.CheckPartitions(partitions); err != nil {
			return err
		}
	}
	return topology.CheckTopicConfig(cfg, c.MaxRecordBytes)
}

// checkExisting rejects a creation whose settings differ from those of the live topic. Omitted
// settings match any value, and an explicit setting matches an equal default.
func (c *Config) checkExisting(live topology.Topic, partitions int, cfg topology.TopicConfig) error {
	if partitions != 0 && partitions != live.Partitions {
		return fmt.Errorf("%w: topic %q exists with %s, not %d",
			topology.ErrConflict, live.Name, units.Count(live.Partitions, "partition"), partitions)
	}
	has := c.effective(live.Config)
	if cfg.Over(has).Equal(has) {
		return nil
	}
	a, _ := json.Marshal(has)
	b, _ := json.Marshal(cfg)
	return fmt.Errorf("%w: topic %q exists with the settings %s, not %s", topology.ErrConflict, live.Name, a, b)
}

// checkArchive rejects settings that turn on tiering if this broker has no object store.
func (c *Config) checkArchive(given topology.TopicConfig) error {
	if given.Tiered() && !c.Archive {
		return topology.WithReason(topology.ReasonNoArchive, core.Invalid("config: remoteStorage (remote.storage.enable) needs brokers with archive-url"))
	}
	return nil
}

// withPartitioner adds the default partitioner to the config of a new topic. An imported topic keeps
// the partitioner that placed its records.
func (c *Config) withPartitioner(cfg topology.TopicConfig, imported bool) topology.TopicConfig {
	if cfg.Partitioner == nil && !imported {
		cfg.Partitioner = new(c.Defaults.Partitioner)
	}
	return cfg
}

// creator returns what a new topic records of its principal.
func (c *Config) creator(principal string) string {
	if !c.Authenticated {
		return ""
	}
	return principal
}

// patched applies a patch to t and validates the result.
func (c *Config) patched(t topology.Topic, patch topology.TopicPatch) (topology.Topic, error) {
	partitioner, old := t.Partitioner(), t.Config
	t.Config = patch.Apply(t.Config)
	t.Config.Partitioner = cmp.Or(t.Config.Partitioner, old.Partitioner) // the default applies only at creation
	t.KeyOrder = keyOrderAfter(old, &t)
	switch {
	case t.Partitioner() != partitioner:
		return t, fmt.Errorf("%w config: the partitioner of topic %q is %s and cannot be changed", topology.ErrInvalid, t.Name, partitioner)
	case patch.Partitions > t.Partitions:
		t.RecordGrowth(c.now())
		t.InitialPartitions, t.Partitions = cmp.Or(t.InitialPartitions, t.Partitions), patch.Partitions
	case patch.Partitions != 0 && patch.Partitions < t.Partitions:
		// The declarations of the libraries of 0.10.0 recognize the last four words.
		return t, fmt.Errorf("%w partitions: %d; topic %q has %d, and partitions cannot be removed", topology.ErrInvalid, patch.Partitions, t.Name, t.Partitions)
	}
	return t, cmp.Or(topology.CheckPartitions(t.Partitions), topology.CheckTopicChange(old, t.Config, c.MaxRecordBytes), c.checkLocalLimits(old, t.Config))
}

// checkLocalLimits rejects a change that leaves a local limit above its total one, as Kafka does. It
// exempts a limit that only the broker's defaults impose, so that they make no ordinary topic invalid.
func (c *Config) checkLocalLimits(old, cfg topology.TopicConfig) error {
	if err := c.localLimitConflict(cfg); err != nil {
		// The defaults may have changed since. That must not block the change of another setting.
		if before := c.localLimitConflict(old); before == nil || before.Error() != err.Error() {
			return err
		}
	}
	return nil
}

func (c *Config) localLimitConflict(cfg topology.TopicConfig) error {
	e := c.effective(cfg)
	if !e.Tiered() {
		return nil
	}
	for _, l := range []struct {
		field, kafka      string
		own, local, total *int64
	}{
		{"Bytes", "bytes", cfg.LocalRetentionBytes, e.LocalRetentionBytes, e.RetentionBytes},
		{"Ms", "ms", cfg.LocalRetentionMS, e.LocalRetentionMS, e.RetentionMS},
	} {
		if l.own == nil && cfg.RemoteStorage == nil || l.local == nil || l.total == nil || *l.total <= 0 {
			continue
		}
		if *l.local == -1 || *l.local > *l.total {
			return fmt.Errorf("%w config: localRetention%s (local.retention.%s) is %d; must be 1 to retention%[2]s (retention.%[3]s), which is %[5]d",
				topology.ErrInvalid, l.field, l.kafka, *l.local, *l.total)
		}
	}
	return nil
}
