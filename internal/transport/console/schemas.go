package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

func showSchemas(r *request) (any, error) {
	return showList(r, r.Registry.ListSchemas, func(v core.SchemaVersion) []string { return []string{v.Subject} })
}

type subjectView struct {
	Compatibility string
	Selected      core.SchemaVersion
	Source        content
	Versions      list[core.SchemaVersion] // newest first
}

// showSchema follows a record's link, whose subject is only a guess, to another subject if necessary.
func showSchema(r *request) (any, error) {
	v, err := showSubject(r)
	isElsewhere := errors.Is(err, topology.ErrNotFound) || isDenied(err)
	id, badID := r.number("id", 32)
	if !isElsewhere || badID != nil {
		return v, err
	}
	subject, lookupErr := r.Registry.FindSubject(r.ctx, r.Caller, int32(id), r.Get("schema"))
	if lookupErr != nil || subject == r.Get("schema") {
		return nil, cmp.Or(lookupErr, err)
	}
	return redirect(link("/ui/schema", "schema", subject, "id", id)), nil
}

// showSubject shows the version that the parameter "version" or "id" selects, by default the latest.
func showSubject(r *request) (any, error) {
	info, err := r.Registry.DescribeSubject(r.ctx, r.Caller, r.Get("schema"))
	if err != nil {
		return nil, err
	}
	versions := slices.Clone(info.Versions)
	slices.Reverse(versions)
	selects := func(name string, n int32) bool { return r.Get(name) == "" || r.Get(name) == fmt.Sprint(n) }
	i := slices.IndexFunc(versions, func(v core.SchemaVersion) bool { return selects("version", v.Version) && selects("id", v.ID) })
	if i < 0 {
		return nil, fmt.Errorf("this version of the subject was %w", topology.ErrNotFound)
	}
	return subjectView{info.Compatibility, versions[i], newContent([]byte(versions[i].Text), schema.MaxBytes), paginate(r, versions)}, nil
}

func formatName(format any) string {
	return map[schema.Format]string{schema.Avro: "Avro", schema.Protobuf: "Protobuf", schema.JSON: "JSON Schema"}[schema.Format(fmt.Sprint(format))]
}

// Registrar adds schemas to the built-in registry, and checks permissions itself.
type Registrar interface {
	Check(ctx context.Context, c core.Caller, v core.SchemaVersion, version int32) (reasons []string, _ error)
	Lookup(ctx context.Context, c core.Caller, v core.SchemaVersion, normalize, withDeleted bool) (core.SchemaVersion, error)
	Register(ctx context.Context, c core.Caller, v core.SchemaVersion, normalize bool) (core.SchemaVersion, error)
}

// CanRegister reports whether to offer a new version of the page's subject.
func (r *request) CanRegister() bool {
	return r.Registrar != nil && r.permits(core.OpWrite, core.ResourceSubject, r.Get("schema"))
}

// showNewSchema starts a subject's next version from its latest.
func showNewSchema(r *request) (any, error) {
	if r.Registrar == nil {
		return nil, fmt.Errorf("%w: register schemas in the external registry", topology.ErrConflict)
	}
	if r.Form.Has("text") || r.Get("schema") == "" {
		return struct{}{}, nil
	}
	v, err := showSubject(r)
	if latest, ok := v.(subjectView); ok {
		r.Form.Set("type", latest.Selected.Type)
		r.Form.Set("text", latest.Source.Formatted())
		if references, _ := json.Marshal(latest.Selected.References); len(latest.Selected.References) > 0 {
			r.Form.Set("references", string(references))
		}
	}
	return struct{}{}, err
}

func registerSchema(r *request) (string, error) {
	if r.Registrar == nil {
		return "", nil // showNewSchema says why
	}
	v := core.SchemaVersion{Subject: r.typed("schema"), Schema: core.Schema{Type: r.Get("type"), Text: strings.ReplaceAll(r.Get("text"), "\r\n", "\n")}}
	if err := r.authorize(core.OpWrite, core.ResourceSubject, v.Subject); err != nil {
		return "", err
	}
	if err := requestjson.Unmarshal([]byte(cmp.Or(r.Get("references"), "[]")), &v.References); err != nil {
		return "", core.Invalid("references: must be a JSON array of objects with name, subject and version: %w", err)
	}
	if existing, err := r.Registrar.Lookup(r.ctx, r.Caller, v, false, false); err == nil {
		r.warn(fmt.Sprintf("Nothing was registered, because version %d already has this schema.", existing.Version))
		return versionURL(r, existing), nil
	}
	reasons, err := r.Registrar.Check(r.ctx, r.Caller, v, 0)
	if err != nil {
		return "", err
	}
	if len(reasons) > 0 {
		return "", core.IncompatibleSchema.Errorf("the schema is incompatible, and was not registered: %s", strings.Join(reasons, "; "))
	}
	if err := r.confirm("Register schema", "The schema is valid, and passes the compatibility check of "+v.Subject+"."); err != nil {
		return "", err
	}
	v, err = r.Registrar.Register(r.ctx, r.Caller, v, false)
	return r.finish(err, versionURL(r, v), fmt.Sprintf("The schema is registered as version %d.", v.Version))
}

// versionURL returns the page of a version, or the list of subjects if the caller may not read it.
func versionURL(r *request, v core.SchemaVersion) string {
	if !r.permits(core.OpRead, core.ResourceSubject, v.Subject) {
		return "/ui/schemas"
	}
	return link("/ui/schema", "schema", v.Subject, "version", v.Version)
}
