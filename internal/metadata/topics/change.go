package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Create creates a topic. A partition count of 0 and nil fields of cfg select the defaults. If the
// topic exists with the requested settings, Create returns it with created false (T2). It returns
// topology.ErrConflict for other settings or at a limit, ErrInvalid, or an error of the log, such as
// ErrUnavailable, ErrDiskFull or ErrOutcomeUnknown. The call can be repeated after any error.
//
// The topic counts against the limits of the caller in ctx. A write in progress outlives ctx.
func (c *Catalogue) Create(ctx context.Context, name string, partitions int, cfg topology.TopicConfig) (_ topology.Topic, created bool, _ error) {
	if err := c.cfg.checkNew(name, partitions, cfg); err != nil {
		return topology.Topic{}, false, err
	}
	if err := c.cfg.checkLocalLimits(topology.TopicConfig{}, cfg); err != nil {
		return topology.Topic{}, false, err
	}
	res, err := c.router.do(ctx, request{Op: opCreate, Name: name, ID: uuid.New(), Partitions: partitions, Config: cfg, Principal: core.CallerFrom(ctx).Principal})
	if errors.Is(err, topology.ErrConflict) && c.exists(ctx, name) { // a leader's error has no reason
		err = topology.WithReason(topology.ReasonTopicExists, err)
	}
	return res.Topic, res.IsNew, err
}

func (c *Catalogue) exists(ctx context.Context, name string) bool {
	_, err := c.Find(ctx, name)
	return err == nil
}

// maxOverdraft is how many topics CreateBeyondLimits can add to a cluster or a creator at its limit.
const maxOverdraft = 16

// CreateBeyondLimits creates a topic with one partition and valid settings, even at a limit on
// topics or partitions. It is for a topic without which jobs cannot finish.
func (c *Catalogue) CreateBeyondLimits(ctx context.Context, name string, cfg topology.TopicConfig) error {
	principal := core.CallerFrom(ctx).Principal
	_, err := c.router.do(ctx, request{Op: opCreate, Name: name, ID: uuid.New(), Partitions: 1, Config: cfg, Principal: principal, Overdraft: maxOverdraft})
	return err
}

// Update changes settings or adds partitions, and returns the result. It returns
// topology.ErrUnknownTopic, ErrInvalid or an error of the log. For a topic that keeps key order, it
// only begins the growth: see package growth.
func (c *Catalogue) Update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error) {
	res, err := c.router.do(ctx, request{Op: opUpdate, Name: name, Partitions: patch.Partitions, Patch: patch})
	return res.Topic, err
}

// Delete removes a topic with its records and committed offsets. Disk space may be freed after it
// returns. It returns topology.ErrUnknownTopic or an error of the log.
func (c *Catalogue) Delete(ctx context.Context, name string) error {
	_, err := c.router.do(ctx, request{Op: opDelete, Name: name})
	return err
}

// DeleteByID is like Delete, but spares a topic that has the name under another ID.
func (c *Catalogue) DeleteByID(ctx context.Context, name string, id uuid.UUID) error {
	_, err := c.router.do(ctx, request{Op: opDelete, Name: name, ID: id})
	return err
}

// lead executes r as the leader of the name. A result without a write is not fenced by a seal, so a
// quorum must confirm that no successor could have created, grown or deleted the topic (P12).
func (w *writer) lead(ctx context.Context, r request) (result, error) {
	received := time.Now()
	start := w.view.partitionOf(r.Name).token()
	version, err := w.cfg.Leadership.Lead(start)
	if err != nil {
		return result{}, fmt.Errorf("%s topic %q: %w", r.Op, r.Name, err)
	}
	res, err := w.execute(ctx, r)
	mayCreate := r.Op == opCreate || r.Op == opImport
	existed := err == nil && mayCreate && !res.IsNew
	lacksPartition := err == nil && res.Partitions < r.MinPartitions
	if isRejection(err) || existed || lacksPartition {
		if err := w.cfg.Leadership.Confirm(ctx, start, received); err != nil {
			return result{}, fmt.Errorf("%s topic %q: %w", r.Op, r.Name, err)
		}
		// A later generation of this broker does not count: another leader may have written in between.
		if current, err := w.cfg.Leadership.Lead(start); err != nil || current != version {
			return result{}, fmt.Errorf("%s topic %q: %w: the leader changed during the request", r.Op, r.Name, topology.ErrUnavailable)
		}
	}
	return res, err
}

func (w *writer) execute(ctx context.Context, r request) (result, error) {
	switch r.Op {
	case opFind:
		live, err := w.change(ctx, r.Name, func(*topology.Topic) (*topology.Topic, error) { return nil, nil })
		if err != nil || live == nil {
			return result{}, cmp.Or(err, errUnknownTopic(r.Name))
		}
		return result{entry: *live}, nil
	case opCreate:
		return w.create(ctx, r)
	case opUpdate:
		return w.update(ctx, r)
	case opImport:
		return w.moveImport(ctx, r)
	case opMargin:
		return w.addMargins(ctx, r)
	case opEndGrowth:
		return w.endGrowth(ctx, r)
	case opDropBoundaries:
		return w.dropBoundaries(ctx, r)
	case opRetire:
		return w.retire(ctx, r)
	case opDelete:
		return w.remove(ctx, r.Name, r.ID)
	}
	return result{}, fmt.Errorf("%w topic operation: %q", topology.ErrInvalid, r.Op)
}

func errUnknownTopic(name string) error {
	return fmt.Errorf("%w: %q", topology.ErrUnknownTopic, name)
}

func (w *writer) create(ctx context.Context, r request) (result, error) {
	if err := w.cfg.checkNew(r.Name, r.Partitions, r.Config); err != nil {
		return result{}, err
	}
	// The second half of the ID identifies the request, so that a retry recognizes its topic (T2). The
	// first half is new in each attempt, because an earlier topic may have been deleted since (T3).
	id, requestID := uuid.New(), cmp.Or(r.ID, uuid.New())
	copy(id[8:], requestID[8:])
	live, err := w.changeBeyondLimits(ctx, r.Name, r.Overdraft, func(live *topology.Topic) (*topology.Topic, error) {
		if live != nil {
			return nil, nil
		}
		now := w.cfg.now()
		t := topology.Topic{Name: r.Name, ID: id, Partitions: r.Partitions, Config: r.Config, State: topology.TopicActive, Created: now, Updated: now}
		t.Creator = w.cfg.creator(r.Principal)
		t.KafkaLimits = true
		t.Config = w.cfg.withPartitioner(t.Config, r.Import.State != "")
		if t.Import = r.Import; r.Partitions == 0 {
			t.Partitions = w.cfg.Partitions()
		}
		return &t, nil
	})
	switch {
	case err != nil:
		return result{}, err
	case live == nil:
		return result{}, fmt.Errorf("create topic %q: deleted concurrently: %w", r.Name, topology.ErrUnavailable)
	case live.ID == id:
		w.changes.WithLabelValues("create").Inc()
		w.cfg.Logger.Info().Str("topic", r.Name).Stringer("id", live.ID).Int("partitions", live.Partitions).Msg("topic created")
		return result{entry: *live, IsNew: true}, nil
	case [8]byte(live.ID[8:]) == [8]byte(id[8:]):
		return result{entry: *live, IsNew: true}, nil
	case r.Import.State != "":
		return result{entry: *live}, nil // the importer decides whether the topic is its own
	}
	return result{entry: *live}, w.cfg.checkExisting(live.Topic, r.Partitions, r.Config)
}

func (w *writer) update(ctx context.Context, r request) (result, error) {
	var t topology.Topic
	changed := false
	r.Patch.Partitions = r.Partitions
	live, err := w.change(ctx, r.Name, func(live *topology.Topic) (*topology.Topic, error) {
		if live == nil {
			return nil, fmt.Errorf("change %q: %w", r.Name, topology.ErrUnknownTopic)
		}
		if err := r.checkWriter(live); err != nil {
			return nil, err
		}
		var err error
		if t, err = w.updated(live, r); err != nil {
			return nil, err
		}
		if t.Partitions == live.Partitions && t.Config.Equal(live.Config) && t.KeyOrder == live.KeyOrder {
			return nil, nil
		}
		t.Updated, changed = w.cfg.now(), true
		return &t, nil
	})
	if err != nil {
		return result{}, err
	}
	if changed {
		w.changes.WithLabelValues("update").Inc()
		w.cfg.Logger.Info().Str("topic", r.Name).Int("partitions", t.Partitions).Interface("config", t.Config).Msg("topic changed")
	}
	if live == nil || live.ID != t.ID { // deleted later in the same batch
		live = &entry{Topic: t}
	}
	return result{entry: *live}, nil
}

// remove deletes a topic, which must have the given ID unless that is zero.
func (w *writer) remove(ctx context.Context, name string, id uuid.UUID) (result, error) {
	var t topology.Topic
	_, err := w.change(ctx, name, func(live *topology.Topic) (*topology.Topic, error) {
		if live == nil {
			return nil, errUnknownTopic(name)
		}
		if id != uuid.Nil && live.ID != id {
			return nil, errUnknownTopic(name)
		}
		t = *live
		t.State, t.Updated = topology.TopicDeleted, w.cfg.now()
		// A tombstone is always small, so that no feature level prevents a deletion.
		t.Margins = nil
		t.ImportEnds = nil
		t.KeyOrder = nil
		return &t, nil
	})
	if err != nil {
		return result{}, err
	}
	w.changes.WithLabelValues("delete").Inc()
	w.cfg.Logger.Info().Str("topic", name).Stringer("id", t.ID).Msg("topic deleted")
	if e := w.index.tombstone(t.ID); e != nil {
		return result{entry: *e}, nil
	}
	return result{}, nil
}
