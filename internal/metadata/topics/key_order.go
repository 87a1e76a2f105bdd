package topics

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// This file has every change of topology.KeyOrder (T7). Package growth drives them.
//
//	From                To                   By
//	setting off         on, unannounced      Update
//	setting on          off, no boundaries   Update
//	not growing         growing              Update with more partitions
//	growing             one more boundary    FinishGrowth
//	growing             not growing          AbandonGrowth
//	some boundaries     fewer                DropBoundaries
//	being imported      other boundaries     UpdateImport

// FinishGrowth gives t, which is growing, its new partitions and a boundary at ends. If that attempt is
// already over, it changes nothing. It returns the current topic in either case.
func (c *Catalogue) FinishGrowth(ctx context.Context, t *topology.Topic, ends []topology.Offset) (topology.Topic, error) {
	res, err := c.router.do(ctx, request{
		Op: opEndGrowth, Name: t.Name, ID: t.ID, Attempt: t.KeyOrderState().Attempt, Ends: ends,
		MinPartitions: t.Partitions + 1, // a quorum confirms that the count has not changed
	})
	return res.Topic, err
}

// AbandonGrowth is like FinishGrowth, but leaves t with its old partitions.
func (c *Catalogue) AbandonGrowth(ctx context.Context, t *topology.Topic) (topology.Topic, error) {
	return c.FinishGrowth(ctx, t, nil)
}

// GrowthBegan returns a channel for one receiver, which gets a value after Lookup shows a growing topic.
func (c *Catalogue) GrowthBegan() <-chan struct{} { return c.view.growthBegan }

// DropBoundaries removes the boundaries of t that led to at most the given partition count.
func (c *Catalogue) DropBoundaries(ctx context.Context, t *topology.Topic, partitions int) error {
	_, err := c.router.do(ctx, request{Op: opDropBoundaries, Name: t.Name, ID: t.ID, Partitions: partitions})
	return err
}

// updated returns live as an opUpdate leaves it. If a client adds partitions to a topic that keeps key
// order, that only begins a growth.
func (w *writer) updated(live *topology.Topic, r request) (topology.Topic, error) {
	if r.Import.State == "" {
		r.Patch = keepingBoundaries(live, r.Patch)
	}
	t, err := w.cfg.patched(*live, r.Patch)
	if err != nil {
		return t, err
	}
	if r.Import.State != "" {
		return withImportedBoundaries(t, r.Boundaries)
	}
	if !t.Config.KeepsKeyOrder() || t.Partitions == live.Partitions {
		return t, nil
	}
	if err := checkBoundaryLimits(live); err != nil {
		return t, err
	}
	if err := w.capacity.check(chargeOf(live, &t)); err != nil {
		return t, fmt.Errorf("topic %q: %w", t.Name, err)
	}
	growing := *live
	growing.Config = t.Config
	growing.KeyOrder = t.KeyOrder
	if !live.IsGrowing() {
		state := t.KeyOrderState()
		state.Attempt++
		state.GrowingTo = t.Partitions
		growing.KeyOrder = &state
	}
	return growing, nil
}

// keepingBoundaries removes a reset of keepKeyOrder from a client's patch, if t relies on the setting.
// The default is to keep key order, so only false may drop boundaries.
func keepingBoundaries(t *topology.Topic, patch topology.TopicPatch) topology.TopicPatch {
	reliesOnIt := t.IsGrowing() || len(t.Boundaries()) > 0
	if reliesOnIt && patch.KeepKeyOrder.Value == nil {
		patch.KeepKeyOrder.Set = false
	}
	return patch
}

// keyOrderAfter returns the state of t, whose config was old until now.
func keyOrderAfter(old topology.TopicConfig, t *topology.Topic) *topology.KeyOrder {
	keeps := t.Config.KeepsKeyOrder()
	if keeps == old.KeepsKeyOrder() {
		return t.KeyOrder
	}
	return &topology.KeyOrder{Attempt: t.KeyOrderState().Attempt, Unannounced: keeps}
}

func withImportedBoundaries(t topology.Topic, boundaries []topology.Boundary) (topology.Topic, error) {
	if len(boundaries) == 0 || !t.Config.KeepsKeyOrder() {
		return t, nil
	}
	state := t.KeyOrderState()
	state.Boundaries = boundaries[max(0, len(boundaries)-topology.MaxBoundaries):]
	t.KeyOrder = &state
	return t, topology.CheckBoundaries(state.Boundaries, t.Partitions)
}

// checkBoundaryLimits rejects a growth of t if there is no space for its boundary.
func checkBoundaryLimits(t *topology.Topic) error {
	ends := t.Partitions
	for _, b := range t.Boundaries() {
		ends += b.From
	}
	if len(t.Boundaries()) < topology.MaxBoundaries && ends <= topology.MaxBoundaryEnds {
		return nil
	}
	return fmt.Errorf("%w: topic %q still has records from before %d growths; the limit is %d growths, from %d partitions in total. "+
		"Wait for retention, or set keepKeyOrder to false and back to true once all consumers have passed those records",
		topology.ErrConflict, t.Name, len(t.Boundaries()), topology.MaxBoundaries, topology.MaxBoundaryEnds)
}

func (w *writer) endGrowth(ctx context.Context, r request) (result, error) {
	ended := false
	res, err := w.changeByID(ctx, r, func(live *topology.Topic) (*topology.Topic, error) {
		ended = live.IsGrowing() && live.KeyOrder.Attempt == r.Attempt
		if !ended {
			return nil, nil
		}
		return w.afterGrowth(*live, r.Ends)
	})
	if err != nil || !ended {
		return res, err
	}
	w.changes.WithLabelValues("update").Inc()
	if r.Ends == nil {
		w.cfg.Logger.Warn().Str("topic", r.Name).Int("partitions", res.Partitions).Msg("growth abandoned; the topic keeps its partitions")
	} else {
		w.cfg.Logger.Info().Str("topic", r.Name).Int("partitions", res.Partitions).Msg("partitions added behind a boundary")
	}
	return res, nil
}

// afterGrowth returns t at the end of its growth, which is abandoned if ends is nil.
func (w *writer) afterGrowth(t topology.Topic, ends []topology.Offset) (*topology.Topic, error) {
	state := t.KeyOrderState()
	boundary := topology.Boundary{From: t.Partitions, To: state.GrowingTo, Ends: ends, Time: w.cfg.now()}
	state.GrowingTo = 0
	t.KeyOrder = &state
	if ends == nil {
		return &t, nil
	}
	state.Boundaries = append(slices.Clone(state.Boundaries), boundary)
	state.Unannounced = false
	t, err := w.cfg.patched(t, topology.TopicPatch{Partitions: boundary.To})
	if err != nil {
		return nil, err
	}
	return &t, topology.CheckBoundaries(state.Boundaries, t.Partitions)
}

func (w *writer) dropBoundaries(ctx context.Context, r request) (result, error) {
	return w.changeByID(ctx, r, func(live *topology.Topic) (*topology.Topic, error) {
		state := live.KeyOrderState()
		state.Boundaries = slices.DeleteFunc(slices.Clone(state.Boundaries), func(b topology.Boundary) bool { return b.To <= r.Partitions })
		if len(state.Boundaries) == len(live.Boundaries()) {
			return nil, nil
		}
		t := *live
		t.KeyOrder = &state
		return &t, nil
	})
}

// changeByID runs decide on the topic with the name and ID of r.
func (w *writer) changeByID(ctx context.Context, r request, decide decider) (result, error) {
	live, err := w.change(ctx, r.Name, func(live *topology.Topic) (*topology.Topic, error) {
		if live == nil || live.ID != r.ID {
			return nil, nil
		}
		t, err := decide(live)
		if t != nil {
			t.Updated = w.cfg.now()
		}
		return t, err
	})
	if err != nil {
		return result{}, err
	}
	if live == nil || live.ID != r.ID {
		return result{}, errUnknownTopic(r.Name)
	}
	return result{entry: *live}, nil
}
