package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// router sends each request to the leader of its topic name (T1), which may be this broker.
type router struct {
	cfg    *Config
	view   *view
	writer *writer

	changeCall call.Call[request, result]
}

type op string

const (
	opFind   op = "find" // returns the leader's entry, or topology.ErrUnknownTopic
	opCreate op = "create"
	opUpdate op = "update"
	opDelete op = "delete"
	opImport op = "import" // moves an import to its next state
	opMargin op = "margin" // adds margins

	opEndGrowth      op = "end-growth"      // finishes a growth at Ends, or abandons it
	opDropBoundaries op = "drop-boundaries" // drops those up to Partitions
	opRetire         op = "retire"          // renames a mirror that is retiring
)

// request is an operation on one topic name.
type request struct {
	Op         op                   `json:"op"`
	Name       string               `json:"name"`
	Partitions int                  `json:"partitions,omitempty"`
	Config     topology.TopicConfig `json:"config"`
	Patch      topology.TopicPatch  `json:"patch"`
	Principal  string               `json:"principal,omitempty"` // of a creation

	// Overdraft is how far opCreate may exceed the limits.
	Overdraft int64 `json:"overdraft,omitempty"`

	// MinPartitions makes the leader confirm a lower count with a quorum.
	MinPartitions int `json:"minPartitions,omitempty"`

	// Import is the state of a new topic, or the one that opImport expects.
	Import topology.TopicImport `json:"import,omitzero"`
	ID     uuid.UUID            `json:"id,omitzero"`     // of the topic that opImport, opMargin or opDelete expects; for opCreate, of the request
	State  topology.ImportState `json:"state,omitempty"` // that opImport sets
	// Amended, if set, has the fields of AmendImport that opImport sets.
	Amended *topology.TopicImport `json:"amended,omitempty"`
	Margins []topology.Margins    `json:"margins,omitempty"` // that opImport or opMargin adds
	Ends    []topology.Offset     `json:"ends,omitempty"`    // that opImport records as ImportEnds, or opEndGrowth as a boundary

	Attempt    int                 `json:"attempt,omitempty"`    // of the growth that opEndGrowth expects
	Boundaries []topology.Boundary `json:"boundaries,omitempty"` // that an importer's opUpdate sets
}

// result is the topic after a request, or its tombstone after a deletion.
type result struct {
	entry
	IsNew bool `json:"made,omitempty"` // by this request
}

// errNoResponse means that the leader may or may not have executed a request.
var errNoResponse = fmt.Errorf("%w: the topic's leader did not respond", topology.ErrOutcomeUnknown)

// do executes r at the leader, and waits up to HoldTimeout while there is none. Requests are
// idempotent, so it also retries one that got no response; for a change, until the deadline of ctx.
func (rt *router) do(ctx context.Context, r request) (res result, _ error) {
	if !rt.view.loaded.Load() {
		return result{}, errNotLoaded
	}
	kind := call.Idempotent
	if r.Op == opFind {
		kind = call.Read
	}
	err := call.Retry(ctx, kind, rt.cfg.HoldTimeout, func(inDoubt bool) (err error) {
		if res, err = rt.attempt(ctx, r); inDoubt && r.Op == opDelete && errors.Is(err, topology.ErrUnknownTopic) {
			return nil
		}
		return err
	})
	return res, err
}

// attempt executes r once, locally or at the leader.
func (rt *router) attempt(ctx context.Context, r request) (result, error) {
	if err := rt.cfg.checkArchive(r.Patch.Apply(r.Config)); err != nil {
		return result{}, err
	}
	start := rt.view.partitionOf(r.Name).token()
	if _, err := rt.cfg.Leadership.Lead(start); err == nil {
		return rt.writer.lead(ctx, r)
	}
	leader, err := rt.cfg.Leadership.Leader(start)
	if err != nil {
		return result{}, fmt.Errorf("%s topic %q: %w", r.Op, r.Name, err)
	}
	if !slices.Contains(rt.cfg.Peers.Live(), leader) {
		return result{}, fmt.Errorf("%s topic %q: its leader, broker %d, is down: %w", r.Op, r.Name, leader, topology.ErrUnavailable)
	}
	callCtx, cancel := context.WithTimeout(ctx, rt.cfg.AppendTimeout)
	defer cancel()
	res, err := rt.changeCall.At(callCtx, leader, r)
	if isRejection(err) {
		return result{}, err // unwrapped, as from a local leader
	}
	if call.Unknown(err) || err == nil && res.check() != nil {
		err = fmt.Errorf("%w: %v", errNoResponse, cmp.Or(err, res.check()))
	}
	if err != nil {
		return result{}, fmt.Errorf("%s topic %q at broker %d: %w", r.Op, r.Name, leader, err)
	}
	rt.view.learn(ctx, []*entry{&res.entry})
	return res, nil
}

// handleChange executes a peer's request. It never forwards it: the peer looks up the leader again.
func (rt *router) handleChange(ctx context.Context, r request) (result, error) {
	if !rt.view.loaded.Load() {
		return result{}, errNotLoaded
	}
	return rt.writer.lead(ctx, r)
}

// isRejection reports whether any leader would return err for the request.
func isRejection(err error) bool {
	return !call.Unknown(err) && (errors.Is(err, topology.ErrUnknownTopic) || errors.Is(err, topology.ErrConflict) || errors.Is(err, topology.ErrInvalid))
}
