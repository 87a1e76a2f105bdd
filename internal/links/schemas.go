package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// Schemas reach this cluster in two ways (M11):
//
//  1. The broker that copies the metadata also copies the entire registry, in the background.
//  2. A partition's leader copies a schema that fetched records name before it imports them. Otherwise
//     a failover could keep a record whose schema was registered after the last pass.
//
// Binary data can look like a record with a schema, and a registry can fail on its own. The second way
// therefore gives up after a few misses or after schemaPatience, and reports the schema.

const (
	schemaWait     = 3 * time.Second // of a sync for a pass, and of a fetch for its schemas
	schemaPatience = 30 * time.Second
	// A pass is followed by a pause of schemaRest times its duration, to spare the source's registry.
	schemaRest, maxSchemaRest = 20, 10 * time.Minute
	// A partition looks for up to maxMisses absent schemas in each missWindow, for its keys and its values.
	maxMisses, missWindow = 4, time.Minute
	maxNamed              = 256 // schemas of the keys or the values of one fetch
)

// Registry is this cluster's schema registry. registry.Follower documents its methods.
type Registry interface {
	Has(ctx context.Context, ref schema.Ref) (bool, error)
	Reserve(ctx context.Context, highest int32) error
	Follow(ctx context.Context, owner string, set core.SchemaSet, authoritative bool) (rejected, kept []string, err error)
}

// schemaCopier copies the entire registry. That can take longer than a sync may.
type schemaCopier struct {
	*link
	passes background
	latest atomic.Pointer[schemaPass]
}

type schemaPass struct {
	copied, due     time.Time // when the last complete pass began, and when the next may
	problems, notes []string
}

func (c *schemaCopier) pass(ctx context.Context) {
	began := time.Now()
	previous := cmp.Or(c.latest.Load(), new(schemaPass))
	pass := &schemaPass{copied: previous.copied}
	set, notes, err := c.src.ExportSchemas(ctx)
	if err == nil {
		pass.problems, pass.notes, err = c.follow(ctx, set)
	}
	switch {
	case errors.Is(err, source.ErrNoRegistry):
		notes = append(notes, "schemas: "+err.Error())
	case err != nil:
		pass.problems = append(pass.problems, err.Error())
	default:
		pass.copied = began.UTC()
		pass.due = time.Now().Add(min(schemaRest*time.Since(began), maxSchemaRest))
	}
	for i, problem := range pass.problems {
		pass.problems[i] = "schemas: " + problem
	}
	pass.notes = append(notes, pass.notes...)
	c.latest.Store(pass)
}

func (l *link) follow(ctx context.Context, set core.SchemaSet) (rejected, kept []string, err error) {
	return l.s.cfg.Schemas.Follow(ctx, "link:"+l.Name, set, l.isFollowing(ctx))
}

// refresh starts a pass if one is due or forced, waits a moment for it, and returns the latest result.
func (c *schemaCopier) refresh(ctx context.Context, force bool) *schemaPass {
	if !c.Schemas {
		return &schemaPass{}
	} else if c.s.cfg.Schemas == nil {
		return &schemaPass{notes: []string{"schemas: this cluster uses an external registry, so none are copied"}}
	}
	if last := c.latest.Load(); force || last == nil || time.Now().After(last.due) {
		ctx, cancel := context.WithTimeout(ctx, schemaWait)
		defer cancel()
		c.passes.do(ctx, c.pass)
	}
	if last := c.latest.Load(); last != nil {
		return last
	}
	return &schemaPass{problems: []string{"schemas: the first copy has not finished"}}
}

// schemaState is what a partition knows about the schemas of its records. Its fetch works on a copy.
type schemaState struct {
	missing   [2][]schema.Ref // of keys and of values, since the window began
	window    time.Time
	heldSince time.Time // zero unless the last attempt to copy a schema failed

	noted schema.Ref
	note  string // why noted is not copied
}

// observe collects the schemas that records name.
func (f *fetch) observe(records []recordbatch.Record) {
	for i := range records {
		for side, ref := range source.SchemasOf(&records[i]) {
			if named := f.named[side]; ref != (schema.Ref{}) && len(named) < maxNamed && !slices.Contains(named, ref) {
				f.named[side] = append(named, ref)
			}
		}
	}
}

// heldError means that fetched records must wait for their schema.
type heldError struct{ error }

// copyNamed copies the schemas that the records of f name (M11). It fails if they must not be imported yet.
func (l *link) copyNamed(ctx context.Context, f *fetch) error {
	state := &f.schemas
	if l.s.cfg.Schemas == nil {
		return nil
	}
	if time.Since(state.window) > missWindow {
		state.missing, state.window = [2][]schema.Ref{}, time.Now()
		if state.note != "" && l.Schemas {
			if has, _ := l.s.cfg.Schemas.Has(ctx, state.noted); has { // after an error the note stays
				state.note, state.heldSince = "", time.Time{}
			}
		}
	}
	for side, named := range f.named {
		for _, ref := range named {
			if len(state.missing[side]) >= maxMisses || slices.Contains(state.missing[side], ref) {
				continue
			}
			transient, err := l.copySchema(ctx, ref)
			if !transient {
				state.heldSince = time.Time{}
			} else if state.heldSince = cmp.Or(state.heldSince, time.Now()); time.Since(state.heldSince) < schemaPatience {
				return heldError{fmt.Errorf("records wait for schema %s: %w", ref, err)}
			}
			if err != nil {
				// The records then fail to decode here, but never decode with a later schema. The bound keeps
				// this cluster's own ids recognizable. After a failure, a record in the next window tries again.
				_ = l.s.cfg.Schemas.Reserve(ctx, min(ref.ID, source.MaxSchemaID/2))
				state.missing[side], state.noted, state.note = append(state.missing[side], ref), ref, source.SchemaNote(ref, err)
			}
		}
	}
	return nil
}

// copySchema returns why this cluster lacks a schema of the source, and whether a retry may help.
func (l *link) copySchema(ctx context.Context, ref schema.Ref) (transient bool, _ error) {
	if !l.Schemas {
		return false, source.ErrNotFollowing
	}
	if has, err := l.s.cfg.Schemas.Has(ctx, ref); has || err != nil {
		return err != nil, err
	}
	set, err := l.src.ExportSchema(ctx, ref)
	if err != nil {
		_, rejected := errors.AsType[*core.SchemaError](err)
		response, _ := errors.AsType[remote.StatusError](err)
		refused := response.Status/100 == 4 && response.Status != http.StatusTooManyRequests
		return !rejected && !refused && !errors.Is(err, source.ErrNoRegistry), err
	}
	rejected, _, err := l.follow(ctx, set)
	if err == nil && len(rejected) > 0 {
		if has, _ := l.s.cfg.Schemas.Has(ctx, ref); !has { // it may be among the rejected ones
			return false, errors.New(rejected[len(rejected)-1])
		}
	}
	return err != nil, err
}
