package queues

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/queues/catalog"
	"github.com/skeinmq/skein/internal/consuming/queues/ratelimit"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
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
	// AllowMissing also adds topics that do not exist yet. It needs topology.Level6.
	AllowMissing bool `json:"allowMissing,omitempty"`
	// Forward lists the partitions of Starts that keep their state from the new start on.
	Forward []topology.Partition `json:"forward,omitempty"`
	// Restore, if set, has the settings for a queue that does not exist yet.
	Restore *topology.Queue `json:"restore,omitempty"`
	// IfOwns, if set, limits Delete to a queue that owns the topic with this ID. It needs topology.Level6.
	IfOwns uuid.UUID `json:"ifOwns,omitzero"`
}

// requireLevel rejects settings that an older coordinator would drop from a restore, or call unknown.
func (r *changeRequest) requireLevel(level topology.FeatureLevel) error {
	if r.Restore != nil {
		return r.Restore.RequireLevel(level)
	}
	if level >= topology.Level6 {
		return nil
	}
	if r.SQS != nil {
		return topology.RequireLevel(level, topology.Level6, "an SQS queue")
	}
	defaults := topology.DefaultQueueSettings(r.Name, r.Kafka)
	requested, _ := defaults.Patched(r.Settings, defaults) // the coordinator reports invalid settings
	return requested.RequireLevel(level)
}

type changeResult struct {
	Definition *catalog.Definition `json:"definition,omitempty"`
	Created    bool                `json:"created,omitempty"`
	Subscribed bool                `json:"subscribed,omitempty"` // the queue has more topics than before
	InUse      string              `json:"inUse,omitempty"`      // the reason for core.ErrQueueInUse
}

func (s *Service) submitChange(ctx context.Context, r changeRequest) (changeResult, error) {
	if err := s.check(r.Name); err != nil {
		return changeResult{}, err
	}
	if err := r.requireLevel(s.cfg.FeatureLevel()); err != nil {
		return changeResult{}, err
	}
	result, err := s.change.AtLeader(ctx, call.Idempotent, s.catalogs.ShardOf(r.Name), r)
	if !r.ValidateOnly && !r.Resync {
		s.cached.Forget(r.Name)
	}
	if result.InUse != "" {
		err = fmt.Errorf("%w: %s", core.ErrQueueInUse, result.InUse)
	}
	return result, err
}

// ChangeQueue implements core.Queues.
func (s *Service) ChangeQueue(ctx context.Context, c core.Caller, r core.QueueChange) (_ topology.Queue, created bool, _ error) {
	result, err := s.submitChange(ctx, changeRequest{QueueChange: r, Principal: c.Principal})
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

func (s *Service) definition(ctx context.Context, name string) (*catalog.Definition, error) {
	if err := s.check(name); err != nil {
		return nil, err
	}
	d, err := s.find.AtLeader(ctx, call.Read, s.catalogs.ShardOf(name), name)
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
	d, err := s.find.AtLeader(ctx, call.Read, s.catalogs.ShardOf(name), name)
	return d != nil && !d.ConfigOnly, err
}

// Coordinates returns nil if this broker is the coordinator of a name and holds its lease.
func (s *Service) Coordinates(ctx context.Context, name string) error {
	return s.catalogs.ShardOf(name).With(ctx, func(*catalog.Machine) {})
}

// Coordinated returns the queues that this broker coordinates.
func (s *Service) Coordinated(ctx context.Context) (list []topology.Queue, _ error) {
	definitions, _, err := s.coordinated(ctx)
	for _, d := range definitions {
		if !d.Deleted && !d.ConfigOnly {
			list = append(list, d.Queue)
		}
	}
	return list, err
}

// coordinated returns the stored definitions of the shards that this broker leads, and their number.
func (s *Service) coordinated(ctx context.Context) (all []*catalog.Definition, shards int, failure error) {
	for _, shard := range s.catalogs.Shards() {
		if s.cfg.FeatureLevel() < topology.Level5 || !shard.IsLeader() {
			continue
		}
		part, err := storedDefinitions(ctx, shard)
		if err == nil {
			all, shards = append(all, part...), shards+1
		} else if !errors.Is(err, topology.ErrNotLeader) {
			failure = err
		}
	}
	return all, shards, failure
}

func storedDefinitions(ctx context.Context, shard *statelog.Shard[*catalog.Machine]) ([]*catalog.Definition, error) {
	return statelog.Request(ctx, shard, time.Time{}, func(m *catalog.Machine, reply journal.Reply[[]*catalog.Definition]) {
		journal.Hold(m.Journal(), reply)(m.All(), nil)
	})
}

// stored returns the stored definition of a name, which may be nil or Deleted, and its next revision.
func (s *Service) stored(ctx context.Context, name string) (d *catalog.Definition, revision int64, _ error) {
	_, err := statelog.Request(ctx, s.catalogs.ShardOf(name), time.Time{}, func(m *catalog.Machine, reply journal.Reply[struct{}]) {
		d, revision = m.Get(time.Now(), name)
		journal.Hold(m.Journal(), reply)(struct{}{}, nil)
	})
	if call.Unknown(err) {
		err = fmt.Errorf("%w: %v", topology.ErrUnavailable, err) // nothing was changed
	}
	return d, revision, err
}

func (s *Service) handleFind(ctx context.Context, name string) (*catalog.Definition, error) {
	d, _, err := s.stored(ctx, name)
	if err != nil || d == nil || d.Deleted {
		return nil, err
	}
	return d, nil
}

// askTokens makes one attempt, because its caller keeps other requests from the partition meanwhile.
func (s *Service) askTokens(ctx context.Context, r ratelimit.Request) (ratelimit.Grant, error) {
	coordinator, err := s.catalogs.ShardOf(r.Queue).Leader()
	if err != nil {
		return ratelimit.Grant{}, err
	}
	return s.tokens.At(ctx, coordinator, r)
}

func (s *Service) handleTokens(ctx context.Context, from topology.Ordinal, r ratelimit.Request) (grant ratelimit.Grant, _ error) {
	var exists bool
	err := s.catalogs.ShardOf(r.Queue).With(ctx, func(m *catalog.Machine) {
		grant, exists = m.TakeTokens(time.Now(), r.Queue, ratelimit.Claimant{Broker: from, Topic: r.Topic}, r.Want, r.Above...)
	})
	if err == nil && !exists {
		err = errOutdated
	}
	return grant, err
}

// handleChange stores a change, and then copies it to the ledgers (Q8).
func (s *Service) handleChange(ctx context.Context, r changeRequest) (result changeResult, _ error) {
	var old *catalog.Definition
	for done := false; !done; {
		current, revision, err := s.stored(ctx, r.Name)
		if old = current; err == nil {
			result, err = s.plan(ctx, old, revision, &r)
		}
		if err != nil || result.InUse != "" || r.ValidateOnly {
			return result, err
		}
		if done = result.Definition == old; !done {
			if done, err = s.put(ctx, old, result.Definition); err != nil {
				return changeResult{}, err
			}
		}
	}
	// A leader that lacks a new queue or topic pulls it, so only other changes must have reached them all.
	onlyAdds := len(r.Settings)+len(r.RemoveTopics)+len(r.Starts)+len(r.KafkaConfigs) == 0 && r.Topics == nil && !r.Delete
	if d := result.Definition; r.Pull || !r.Resync && (d.Synced || d == old && onlyAdds) {
		return result, nil
	}
	err := call.Retry(ctx, call.Read, leaderWait, func(bool) error { return s.sync(ctx, result.Definition) })
	if err != nil && !onlyAdds && !(result.Created && old == nil) {
		return changeResult{}, fmt.Errorf("%w: the change is stored, but has not reached every partition yet: %v", topology.ErrOutcomeUnknown, err)
	}
	return result, nil
}

// put returns false if old has been replaced meanwhile.
func (s *Service) put(ctx context.Context, old, d *catalog.Definition) (bool, error) {
	return statelog.Request(ctx, s.catalogs.ShardOf(d.Name), time.Time{}, func(m *catalog.Machine, reply journal.Reply[bool]) {
		journal.Hold(m.Journal(), reply)(m.Put(old, d))
	})
}
