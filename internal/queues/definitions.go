package queues

import (
	"context"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
)

// errOutdated means that a leader and the coordinator do not agree on a queue or its topic yet.
var errOutdated = fmt.Errorf("%w: the queue is being changed", topology.ErrUnavailable)

type unknownQueue string

func (e unknownQueue) Error() string { return fmt.Sprintf("unknown queue %.300q", string(e)) }
func (unknownQueue) Unwrap() error   { return topology.ErrUnknownGroup }

// changeRequest asks the coordinator to change a definition.
type changeRequest struct {
	core.QueueChange
	Principal string `json:"principal,omitempty"`
	Delete    bool   `json:"delete,omitempty"`
	Pull      bool   `json:"pull,omitempty"`   // a leader asks, and applies the result itself
	Resync    bool   `json:"resync,omitempty"` // copy the definition to the ledgers even if they should have it
	// AllowMissing also adds topics that do not exist yet.
	AllowMissing bool `json:"allowMissing,omitempty"`
	// ReadOnly lists the topics of the request to which its caller may not attach a queue (attach.go).
	ReadOnly []string `json:"readOnly,omitempty"`
	// Forward lists the partitions of Starts that keep their state from the new start on.
	Forward []topology.Partition `json:"forward,omitempty"`
	// Restore, if set, has the settings for a queue that does not exist yet.
	Restore *topology.Queue `json:"restore,omitempty"`
	// DefinesStarts means that the caller copies the definition to the partitions of Starts. The
	// others get it in the background.
	DefinesStarts bool `json:"definesStarts,omitempty"`
	// IfOwns, if set, limits Delete to a queue that owns the topic with this ID.
	IfOwns uuid.UUID `json:"ifOwns,omitzero"`
	// Move, if set, changes the queue's move tasks.
	Move *moveChange `json:"move,omitempty"`
}

type changeResult struct {
	Definition *catalog.Definition `json:"definition,omitempty"`
	Created    bool                `json:"created,omitempty"`
	Subscribed bool                `json:"subscribed,omitempty"` // the queue has more topics than before
	InUse      string              `json:"inUse,omitempty"`      // the reason for core.ErrQueueInUse
	Denied     string              `json:"denied,omitempty"`     // a topic of ReadOnly that the change would attach
}

func (pr *peers) submitChange(ctx context.Context, r changeRequest) (changeResult, error) {
	if err := pr.check(r.Name); err != nil {
		return changeResult{}, err
	}
	result, err := pr.change.AtLeader(ctx, call.Idempotent, pr.coordinatorOf(r.Name), r)
	if !r.ValidateOnly && !r.Resync {
		pr.onChange(r.Name)
	}
	if result.InUse != "" {
		err = fmt.Errorf("%w: %s", core.ErrQueueInUse, result.InUse)
	}
	return result, err
}

// ChangeQueue implements core.Queues.
func (s *Service) ChangeQueue(ctx context.Context, c core.Caller, r core.QueueChange) (_ topology.Queue, created bool, _ error) {
	result, err := s.submitFor(ctx, c, s.withCaller(c, changeRequest{QueueChange: r}))
	if err != nil {
		return topology.Queue{}, false, err
	}
	return result.Definition.Queue, result.Created, nil
}

// DeleteQueue implements core.Queues.
func (s *Service) DeleteQueue(ctx context.Context, _ core.Caller, name string) error {
	_, err := s.submitChange(ctx, changeRequest{QueueChange: core.QueueChange{Name: name}, Delete: true})
	return err
}

func (pr *peers) definition(ctx context.Context, name string) (*catalog.Definition, error) {
	if err := pr.check(name); err != nil {
		return nil, err
	}
	d, err := pr.find.AtLeader(ctx, call.Read, pr.coordinatorOf(name), name)
	if err == nil && d == nil {
		err = unknownQueue(name)
	}
	return d, err
}

// FindQueue implements core.Queues.
func (s *Service) FindQueue(ctx context.Context, _ core.Caller, name string) (topology.Queue, error) {
	d, err := s.definition(ctx, name)
	if err != nil {
		return topology.Queue{}, err
	}
	return d.Queue, nil
}

// Exists reports whether a queue has the name.
func (s *Service) Exists(ctx context.Context, name string) (bool, error) {
	if s.check(name) != nil {
		return false, nil
	}
	d, err := s.find.AtLeader(ctx, call.Read, s.coordinatorOf(name), name)
	return d != nil && !d.ConfigOnly, err
}

// askTokens makes one attempt, because its caller keeps other requests from the partition meanwhile.
func (pr *peers) askTokens(ctx context.Context, r ratelimit.Request) (ratelimit.Grant, error) {
	coordinator, err := pr.coordinatorOf(r.Queue).Leader()
	if err != nil {
		return ratelimit.Grant{}, err
	}
	return pr.tokens.At(ctx, coordinator, r)
}
