package topics

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// Ensure finds the topic of that name or, where AutoCreate says so, makes it with the defaults (T2). Calls for one name
// at the same time make one topic. The leader of the name is asked before anything is refused or made. Errors:
// topology.ErrInvalid for a name that may not be, ErrUnknownTopic without AutoCreate, and those of Create.
func (c *Catalogue) Ensure(ctx context.Context, name string) (topology.Topic, error) {
	return c.EnsureWith(ctx, name, topology.TopicConfig{})
}

// EnsureWith is like Ensure, with settings for a new topic. An existing topic may have others.
func (c *Catalogue) EnsureWith(ctx context.Context, name string, cfg topology.TopicConfig) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, false); err != nil {
		return topology.Topic{}, err
	}
	if t, ok := c.Lookup(name); ok {
		return t, nil
	}
	return c.ensure(ctx, name, cfg)
}

// Create makes a topic; partitions 0 and fields of cfg that are nil mean the defaults. A topic of that name that is
// alike in what was asked for is the answer too, with created false (T2); one that is not is topology.ErrConflict. Other
// errors: ErrInvalid, ErrConflict at a limit, and what the log says (ErrUnavailable, ErrDiskFull, ErrNotLeader,
// ErrOutcomeUnknown, ...); after any of them the same call may be made again.
//
// The topic counts against the limits of the caller in ctx. The change goes on when ctx ends
// while the record is being written.
func (c *Catalogue) Create(ctx context.Context, name string, partitions int, cfg topology.TopicConfig) (_ topology.Topic, created bool, _ error) {
	if err := c.checkNew(name, partitions, cfg); err != nil {
		return topology.Topic{}, false, err
	}
	res, err := c.do(ctx, request{Op: opCreate, Name: name, Partitions: partitions, Config: cfg, Principal: core.CallerFrom(ctx).Principal})
	return res.Topic, res.Made, err
}

// create is Create at the leader.
func (c *Catalogue) create(ctx context.Context, r request) (result, error) {
	if err := c.checkNew(r.Name, r.Partitions, r.Config); err != nil {
		return result{}, err
	}
	var t topology.Topic
	live, err := c.change(ctx, r.Name, func(live *topology.Topic) (*topology.Topic, error) {
		if live != nil {
			return nil, nil
		}
		now := c.now()
		t = topology.Topic{Name: r.Name, ID: uuid.New(), Partitions: r.Partitions, Config: r.Config, State: topology.TopicActive, Created: now, Updated: now}
		t.Creator, t.KafkaLimits = c.creator(r.Principal), c.cfg.FeatureLevel() >= topology.Level4
		if r.Partitions == 0 {
			t.Partitions = c.defaultPartitions()
		}
		return &t, nil
	})
	if err != nil {
		return result{}, err
	}
	switch {
	case live == nil:
		return result{}, fmt.Errorf("create topic %q: deleted concurrently: %w", r.Name, topology.ErrUnavailable)
	case live.ID == t.ID:
		c.metrics.changed("create")
		c.log.Info().Str("topic", r.Name).Stringer("id", live.ID).Int("partitions", live.Partitions).Msg("topic created")
		return result{entry: *live, Made: true}, nil
	}
	return result{entry: *live}, c.alike(live.Topic, r.Partitions, r.Config)
}

func (c *Catalogue) checkNew(name string, partitions int, cfg topology.TopicConfig) error {
	if err := topology.CheckTopicName(name, false); err != nil {
		return err
	}
	if partitions != 0 {
		if err := topology.CheckPartitions(partitions); err != nil {
			return err
		}
	}
	return topology.CheckTopicConfig(cfg, c.cfg.MaxRecordBytes)
}

// alike refuses a creation that asks for something else than live has. What it leaves open is no difference, nor is a
// setting that is the same by default.
func (c *Catalogue) alike(live topology.Topic, partitions int, cfg topology.TopicConfig) error {
	if partitions != 0 && partitions != live.Partitions {
		return fmt.Errorf("%w: topic %q exists with %d partitions, not %d", topology.ErrConflict, live.Name, live.Partitions, partitions)
	}
	has := c.EffectiveConfig(live)
	if cfg.Over(has).Equal(has) {
		return nil
	}
	a, _ := json.Marshal(has)
	b, _ := json.Marshal(cfg)
	return fmt.Errorf("%w: topic %q exists with the settings %s, not %s", topology.ErrConflict, live.Name, a, b)
}

// Update changes settings or adds partitions, and returns the result. Errors: topology.ErrUnknownTopic, ErrInvalid, and
// what the log says.
func (c *Catalogue) Update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error) {
	res, err := c.do(ctx, request{Op: opUpdate, Name: name, Partitions: patch.Partitions, Patch: patch})
	return res.Topic, err
}

// update is Update at the leader.
func (c *Catalogue) update(ctx context.Context, r request) (result, error) {
	var t topology.Topic
	changed := false
	r.Patch.Partitions = r.Partitions
	live, err := c.change(ctx, r.Name, func(live *topology.Topic) (*topology.Topic, error) {
		if live == nil {
			return nil, fmt.Errorf("change %q: %w", r.Name, topology.ErrUnknownTopic)
		}
		var err error
		if t, err = c.patched(*live, r.Patch); err != nil {
			return nil, err
		}
		if t.Partitions == live.Partitions && t.Config.Equal(live.Config) {
			return nil, nil
		}
		t.Updated, changed = c.now(), true
		return &t, nil
	})
	if err != nil {
		return result{}, err
	}
	if changed {
		c.metrics.changed("update")
		c.log.Info().Str("topic", r.Name).Int("partitions", t.Partitions).Interface("config", t.Config).Msg("topic changed")
	}
	res := result{entry: entry{Topic: t}}
	if live != nil && live.ID == t.ID {
		res.entry = *live
	}
	return res, nil
}

// Delete removes a topic, its records and the positions of its groups. When it returns nil the topic is gone and its
// space is free, or soon will be. Errors: topology.ErrUnknownTopic, and what the log says.
func (c *Catalogue) Delete(ctx context.Context, name string) error {
	_, err := c.do(ctx, request{Op: opDelete, Name: name})
	return err
}

// remove is Delete at the leader.
func (c *Catalogue) remove(ctx context.Context, name string) (result, error) {
	var t topology.Topic
	_, err := c.change(ctx, name, func(live *topology.Topic) (*topology.Topic, error) {
		if live == nil {
			return nil, unknown(name)
		}
		t = *live
		t.State, t.Updated = topology.TopicDeleted, c.now()
		return &t, nil
	})
	if err != nil {
		return result{}, err
	}
	c.metrics.changed("delete")
	c.log.Info().Str("topic", name).Stringer("id", t.ID).Msg("topic deleted")
	if e := c.deadEntry(t.ID); e != nil {
		return result{entry: *e}, nil
	}
	return result{}, nil
}

// prepare brings the view of p up to all that its log holds, so that a change may be made on top. That is for its leader
// only: one that begins to lead reads up to where its generation begins first (T1). The caller holds p.
func (c *Catalogue) prepare(ctx context.Context, p *partition) error {
	if c.alone() {
		return c.catchUp(ctx, p, true)
	}
	start := topology.TopicsTopic.PartitionToken(p.id)
	v, err := c.cfg.Leadership.Lead(start)
	if err != nil {
		return fmt.Errorf("change topics of %s: %w", p.log(), err)
	}
	begin, whole := c.cfg.Leadership.Begin(p.log(), start)
	if p.under != v {
		if !whole {
			return errNotWhole
		}
		c.shorten(p, max(begin, c.cfg.Log.Info(p.log()).HighWatermark))
	}
	if err := c.catchUp(ctx, p, whole); err != nil {
		return err
	}
	if p.applied < begin {
		return fmt.Errorf("the topic metadata log is applied up to offset %d of %d: %w", p.applied, begin, errNotWhole)
	}
	p.under = v
	return nil
}

// now is rounded to what JSON and people need.
func (c *Catalogue) now() time.Time { return c.cfg.Now().UTC().Truncate(time.Millisecond) }
