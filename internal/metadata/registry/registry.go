// Package registry is the built-in schema registry. Any broker serves any request from its copy of
// the registry; package subjects describes how the copies are kept and changed.
package registry

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/registry/schemacache"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// Config holds the dependencies of a Service. Config and Access are required.
type Config struct {
	statelog.Config
	Access Access
	// External replaces the built-in registry as the source of Cache and Schemas.
	External   *remote.Client
	Registerer prometheus.Registerer
}

// Access checks permissions and audits changes.
type Access interface {
	Authorize(c core.Caller, op core.Operation, resource core.ResourceType, name string) error
	// Filter returns the test for the names in a list, or an error if the ACLs are unknown.
	Filter(c core.Caller, op core.Operation, resource core.ResourceType) (func(name string) bool, error)
	Changed(c core.Caller, action, name string, detail any, err error)
}

// maxTasks bounds the requests that parse schemas or change the registry at once.
const maxTasks = 4

// Service is safe for concurrent use.
type Service struct {
	access  Access
	replica *replica
	cache   *schemacache.Cache
	tasks   *fair.Pool
	full    prometheus.Counter

	external *external // or nil
}

// New returns a Service, which serves while Run is running.
func New(cfg Config) *Service {
	s := &Service{access: cfg.Access, replica: newReplica(cfg.Config), tasks: fair.NewPool("schema_tasks", maxTasks)}
	var schemas schemacache.Source = source{s.replica}
	if cfg.External != nil {
		s.external = &external{Client: cfg.External, access: cfg.Access}
		s.external.memo.logger = cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute})
		schemas = s.external
	}
	s.cache = schemacache.New(schemas, cfg.Registerer)
	s.tasks.Register(cfg.Registerer)
	s.full = fair.RegisterMetrics(cfg.Registerer, "schema_registry_bytes", subjects.MaxBytes, s.replica.shard.Bytes)
	return s
}

// Run serves until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	if s.external != nil {
		defer s.external.Close()
	}
	s.replica.driver.Run(ctx)
	return nil
}

// Calls returns the handlers of calls from other brokers.
func (s *Service) Calls() call.Handlers { return s.replica.calls.Calls() }

// Troubles describes a failing external registry for the cluster status.
func (s *Service) Troubles() []topology.Trouble {
	if s.external == nil {
		return nil
	}
	err := s.external.memo.recentFailure()
	if err == nil {
		return nil
	}
	return []topology.Trouble{{
		What: "it cannot read schemas: " + err.Error(),
		Do:   "Check the registry at schema-registry-url and its credentials. Until it works, the broker uses the schemas that it has read.",
	}}
}

// Cache returns the parsed schemas, for converting records. It checks no permissions.
func (s *Service) Cache() *schemacache.Cache { return s.cache }

// Schemas returns the listing of the registry that is in use.
func (s *Service) Schemas() core.Schemas {
	if s.external != nil {
		return s.external
	}
	return s
}

// read returns the current state if the caller may read a subject, and follows an alias.
func (s *Service) read(ctx context.Context, c core.Caller, subject *string) (*view, error) {
	if err := s.access.Authorize(c, core.OpRead, core.ResourceSubject, *subject); err != nil {
		return nil, err
	}
	state, err := s.replica.current(ctx)
	if err != nil {
		return nil, err
	}
	return state, s.follow(c, core.OpRead, state.State, subject)
}

// follow replaces an alias with its target, and checks op on that too, so an alias grants no access.
func (s *Service) follow(c core.Caller, op core.Operation, state *subjects.State, subject *string) error {
	target := state.Target(*subject)
	if target == *subject {
		return nil
	}
	*subject = target
	return s.access.Authorize(c, op, core.ResourceSubject, target)
}

// task runs fn when the caller's turn has come.
func (s *Service) task(ctx context.Context, c core.Caller, fn func() error) error {
	if err := s.tasks.Wait(ctx, c.Principal, 1, leaderTimeout); err != nil {
		return busy("too many requests to the schema registry are running (pool schema_tasks)")
	}
	defer s.tasks.Release(c.Principal, 1)
	return fn()
}

// change commits the result of plan as a task. If that is not a zero change, it audits the outcome
// with the values that subject and detail point to. committed, which may be nil, runs before that.
func (s *Service) change(ctx context.Context, c core.Caller, action string, subject *string, detail any, committed func() error, plan func(*subjects.State) (subjects.Change, error)) error {
	var last subjects.Change
	err := s.task(ctx, c, func() error {
		return s.replica.change(ctx, func(state *subjects.State) (_ subjects.Change, err error) {
			last, err = plan(state)
			return last, err
		})
	})
	if err == nil && !last.IsZero() && committed != nil {
		err = committed()
	}
	if errors.Is(err, subjects.ErrFull) {
		s.full.Inc()
	}
	if !last.IsZero() {
		s.access.Changed(c, action, *subject, detail, err)
	}
	return err
}

// Delete deletes a version of a subject, or all if version is 0, and returns their numbers.
func (s *Service) Delete(ctx context.Context, c core.Caller, subject string, version int32, permanent bool) ([]int32, error) {
	if err := s.access.Authorize(c, core.OpDelete, core.ResourceSubject, subject); err != nil {
		return nil, err
	}
	deleted := struct {
		Versions  []int32 `json:"versions"`
		Permanent bool    `json:"permanent"`
	}{Permanent: permanent}
	name := subject
	err := s.change(ctx, c, "delete-schemas", &subject, &deleted, nil, func(state *subjects.State) (change subjects.Change, err error) {
		subject = name
		if err := s.follow(c, core.OpDelete, state, &subject); err != nil {
			return change, err
		}
		if version == 0 {
			change, err = state.DeleteSubject(subject, permanent)
		} else {
			change, err = state.DeleteVersion(subject, version, permanent)
		}
		deleted.Versions, change.Reads = slices.Concat(change.Delete, change.Remove), subjects.ReadsOf(name, subject)
		return change, err
	})
	return deleted.Versions, err
}

// Configure calls edit with the settings of a subject or a context, and stores the result.
// It returns the settings that were in effect. edit may be called more than once.
func (s *Service) Configure(ctx context.Context, c core.Caller, subject string, force bool, edit func(*core.SubjectSettings) error) (before core.SubjectSettings, err error) {
	if subjects.IsContext(subject) {
		err = s.requireAdmin(c)
	} else {
		err = s.access.Authorize(c, core.OpAlter, core.ResourceSubject, subject)
	}
	if err != nil {
		return before, err
	}
	var audited core.SubjectSettings
	err = s.change(ctx, c, "configure-schemas", &subject, &audited, nil, func(state *subjects.State) (subjects.Change, error) {
		var own core.SubjectSettings
		own, before = state.Settings(subject)
		if err := edit(&own); err != nil {
			return subjects.Change{}, err
		}
		// Converting records checks only the topic's ACLs, and follows aliases.
		if own.Alias != "" && own.Alias != before.Alias {
			if err := s.access.Authorize(c, core.OpRead, core.ResourceSubject, own.Alias); err != nil {
				return subjects.Change{}, err
			}
		}
		own.Owner = c.Principal
		audited = own
		for _, part := range []*core.JSONObject{&audited.DefaultMetadata, &audited.OverrideMetadata, &audited.DefaultRuleSet, &audited.OverrideRuleSet} {
			if *part != "" { // contracts are large, and may have sensitive properties
				*part = `{"redacted":true}`
			}
		}
		change, err := state.Configure(subject, own, force)
		change.Reads = subjects.ReadsOf(subject)
		return change, err
	})
	return before, err
}

// DeleteContext removes the settings of a context that has no versions.
func (s *Service) DeleteContext(ctx context.Context, c core.Caller, name string) error {
	if err := s.requireAdmin(c); err != nil {
		return err
	}
	return s.change(ctx, c, "delete-schema-context", &name, nil, nil, func(state *subjects.State) (subjects.Change, error) {
		return state.DeleteContext(name)
	})
}

func (s *Service) requireAdmin(c core.Caller) error {
	return s.access.Authorize(c, core.OpAlter, core.ResourceCluster, "")
}

// Export returns the registry's contents for a backup. It checks no permissions.
func (s *Service) Export(ctx context.Context) (core.SchemaSet, error) {
	v, err := s.replica.current(ctx)
	if err != nil {
		return core.SchemaSet{}, err
	}
	return v.Export(), nil
}

// Restore adds what is missing of an exported set, with the same ids. It checks no permissions, and
// can be repeated.
func (s *Service) Restore(ctx context.Context, set core.SchemaSet) (err error) {
	for done := false; err == nil && !done; {
		err = s.replica.change(ctx, func(state *subjects.State) (subjects.Change, error) {
			change, err := state.Restore(set)
			done = change.IsZero()
			return change, err
		})
	}
	return err
}
