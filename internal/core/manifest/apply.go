package manifest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Target is the cluster that a document is applied to. Every method works on any broker.
type Target interface {
	Lookup(name string) (topology.Topic, bool)
	// CreateImport returns the existing topic if the name is taken.
	CreateImport(ctx context.Context, name string, partitions int, cfg topology.TopicConfig, state topology.TopicImport) (topology.Topic, error)
	UpdateImport(ctx context.Context, t *topology.Topic, patch topology.TopicPatch) (topology.Topic, error)
	// Ends returns a lower bound of each partition's high watermark.
	Ends(ctx context.Context, t *topology.Topic) ([]topology.Offset, error)
	// ImportGroup raises the group's offsets. It fails with ErrActiveGroup if the group has members.
	ImportGroup(ctx context.Context, g Group) error
	// ImportAccounts adds the accounts that are missing, atomically.
	ImportAccounts(ctx context.Context, a Accounts) error
	// ImportSchemas adds the schemas that are missing, with their ids. It fails if one is taken.
	ImportSchemas(ctx context.Context, set core.SchemaSet) error
	// ImportSchedules adds the schedules whose names are free.
	ImportSchedules(ctx context.Context, list []core.Schedule) error
}

// ErrActiveGroup means that a group has members in the target, which now own its offsets.
var ErrActiveGroup = errors.New("the group has members in this cluster")

// Result reports what Apply left undone.
type Result struct {
	Problems []Problem
	// Behind lists the groups with an offset that was lowered to the end of its partition.
	Behind []string
	// Short names one such group for each topic whose partition was too short.
	Short  map[string]string
	Active []string // groups that were skipped because of ErrActiveGroup
}

// Problem is the failure of one item.
type Problem struct {
	Kind string // "topic", "group", "accounts", "schemas" or "schedules"
	Name string
	Err  error
}

func (p Problem) Error() string {
	if p.Name == "" {
		return fmt.Sprintf("%s: %v", p.Kind, p.Err)
	}
	return fmt.Sprintf("%s %s: %v", p.Kind, p.Name, p.Err)
}

func (p Problem) Unwrap() error { return p.Err }

// Err joins the problems.
func (r *Result) Err() (err error) {
	for _, p := range r.Problems {
		err = errors.Join(err, p)
	}
	return err
}

// Apply imports doc on behalf of a link or backup. New topics are created closed, in the given state
// (M3). One failing item does not stop the others.
//
// Offsets are imported only for the topics of doc that this source is still importing, and never
// above the end of their partition. A restore therefore applies its document twice: before it
// imports the records, and afterwards, before it opens the topics.
func Apply(ctx context.Context, to Target, source string, state topology.ImportState, doc *Document) (r Result) {
	own := map[string]*topology.Topic{}
	for _, want := range doc.Topics {
		origin := topology.TopicImport{State: state, Source: source, SourceID: want.ID, FormerIDs: want.FormerIDs, Jobs: want.Jobs, SourceCluster: want.Cluster}
		t, err := applyTopic(ctx, to, origin, want)
		if err != nil {
			r.Problems = append(r.Problems, Problem{"topic", want.Name, err})
		}
		if t != nil {
			own[want.Name] = t
		}
	}
	topicProblems := r.Problems
	r = ApplyGroups(ctx, to, own, doc.Groups)
	r.Problems = append(topicProblems, r.Problems...)
	if !doc.Schemas.IsZero() {
		if err := to.ImportSchemas(ctx, doc.Schemas); err != nil {
			r.Problems = append(r.Problems, Problem{Kind: "schemas", Err: err})
		}
	}
	if len(doc.Schedules) > 0 {
		if err := to.ImportSchedules(ctx, doc.Schedules); err != nil {
			r.Problems = append(r.Problems, Problem{Kind: "schedules", Err: err})
		}
	}
	if !doc.Accounts.IsZero() {
		if err := to.ImportAccounts(ctx, doc.Accounts); err != nil {
			r.Problems = append(r.Problems, Problem{Kind: "accounts", Err: err})
		}
	}
	return r
}

// ApplyGroups is the part of Apply that imports groups. own has the topics that the source is importing.
func ApplyGroups(ctx context.Context, to Target, own map[string]*topology.Topic, groups []Group) (r Result) {
	ends := map[string][]topology.Offset{}
	r.Short = map[string]string{}
	for _, g := range groups {
		g.Offsets = slices.DeleteFunc(slices.Clone(g.Offsets), func(o Offset) bool { return own[o.Topic] == nil || o.Offset < 0 || o.Partition < 0 })
		short, err := clamp(ctx, to, g.Offsets, own, ends)
		if err == nil && (len(g.Offsets) > 0 || g.IsConfigured()) {
			err = to.ImportGroup(ctx, g)
		}
		switch {
		case errors.Is(err, ErrActiveGroup):
			r.Active = append(r.Active, g.Name)
		case err != nil:
			r.Problems = append(r.Problems, Problem{"group", g.Name, err})
		case len(short) > 0:
			r.Behind = append(r.Behind, g.Name)
			for _, topic := range short {
				r.Short[topic] = g.Name
			}
		}
	}
	return r
}

// applyTopic returns the topic if the source is importing it, even if an update fails.
func applyTopic(ctx context.Context, to Target, state topology.TopicImport, want Topic) (_ *topology.Topic, err error) {
	t, ok := to.Lookup(want.Name)
	if !ok {
		if t, err = to.CreateImport(ctx, want.Name, want.Partitions, want.Config, state); err != nil {
			return nil, err
		}
	}
	switch {
	case t.Import.Source != state.Source:
		return nil, fmt.Errorf("%w: a topic of this name exists and was not imported from %s", topology.ErrConflict, state.Source)
	case !t.Import.Closed():
		return nil, nil
	case t.Import.SourceID != state.SourceID:
		return nil, fmt.Errorf("%w: the source's topic has the id %s instead of %s, so it was deleted and recreated", topology.ErrConflict, state.SourceID, t.Import.SourceID)
	}
	want.Config.Partitioner = t.Config.Partitioner // fixed at creation
	boundaries := extendedBoundaries(&t, want)
	if want.Partitions <= t.Partitions && want.Config.Equal(t.Config) && boundaries == nil {
		return &t, nil
	}
	patch := replacing(t.Config, want.Config)
	patch.Boundaries = boundaries
	if want.Partitions > t.Partitions {
		patch.Partitions = want.Partitions
	}
	updated, err := to.UpdateImport(ctx, &t, patch)
	if err != nil {
		return &t, err
	}
	return &updated, nil
}

// extendedBoundaries returns the boundaries of t followed by the later ones of its source, or nil if
// there are no later ones. It removes none, because the source's broker may have an outdated view.
func extendedBoundaries(t *topology.Topic, want Topic) []topology.Boundary {
	if !want.Config.KeepsKeyOrder() {
		return nil
	}
	list := slices.Clone(t.Boundaries())
	for _, b := range want.Boundaries {
		isLater := len(list) == 0 || b.From >= list[len(list)-1].To
		if isLater && b.To <= max(t.Partitions, want.Partitions) {
			list = append(list, b)
		}
	}
	if len(list) == len(t.Boundaries()) {
		return nil
	}
	return list
}

// LowerBoundaries fits the boundaries of an imported topic to the ends with which it is about to open.
func LowerBoundaries(ctx context.Context, to Target, t *topology.Topic, ends []topology.Offset) error {
	boundaries, lowered := t.BoundariesUpTo(ends)
	if !lowered {
		return nil
	}
	_, err := to.UpdateImport(ctx, t, topology.TopicPatch{Boundaries: boundaries})
	return err
}

// replacing returns the patch that turns old into want.
func replacing(old, want topology.TopicConfig) topology.TopicPatch {
	patch := topology.TopicPatch{Kafka: map[string]*string{}}
	for _, s := range topology.TopicSettings() {
		if s.Value(old) != nil || s.Value(want) != nil {
			s.Set(&patch, s.Value(want))
		}
	}
	for name := range old.KafkaConfigs() {
		patch.Kafka[name] = nil
	}
	for name, text := range want.KafkaConfigs() {
		patch.Kafka[name] = &text
	}
	return patch
}

// clamp lowers offsets to the ends of their partitions, and returns the topics of those that were above.
// It caches the ends. They may be outdated, so retries are left to the leaders.
func clamp(ctx context.Context, to Target, offsets []Offset, topics map[string]*topology.Topic, ends map[string][]topology.Offset) (short []string, err error) {
	for i := range offsets {
		o := &offsets[i]
		if ends[o.Topic] == nil {
			if ends[o.Topic], err = to.Ends(ctx, topics[o.Topic]); err != nil {
				return nil, err
			}
		}
		if int(o.Partition) >= len(ends[o.Topic]) {
			return nil, fmt.Errorf("%w: topic %s has no partition %d yet", topology.ErrUnavailable, o.Topic, o.Partition)
		}
		end := ends[o.Topic][o.Partition]
		if o.Offset > end {
			short, o.Offset = append(short, o.Topic), end
		}
	}
	return short, nil
}
