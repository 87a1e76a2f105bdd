package registryhttp

import (
	"cmp"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
)

// version is the JSON form of a schema.
type version struct {
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	ID      int32  `json:"id,omitempty"`
	core.Schema
	Deleted bool `json:"deleted,omitempty"`
}

func (r *request) versionOf(v core.SchemaVersion) version {
	v.GUID = v.EffectiveGUID()
	// A client resolves an unqualified reference in the context of the schema or of its URL.
	if subjects.ContextOf(v.Subject) != "" || subjects.Qualify(r.context, "") != "" {
		v.References = subjects.ExplicitReferences(v.References)
	}
	return version{v.Subject, v.Version, v.ID, v.Schema, v.Deleted}
}

func subjectOf(v core.SchemaVersion) string { return v.Subject }
func isDeleted(v core.SchemaVersion) bool   { return v.Deleted }
func isLive(v core.SchemaVersion) bool      { return !v.Deleted }

// distinctSubjects keeps one version of each subject of a sorted list.
func distinctSubjects(list []core.SchemaVersion) []core.SchemaVersion {
	return slices.CompactFunc(list, func(a, b core.SchemaVersion) bool { return a.Subject == b.Subject })
}

// format returns v, the result of a call with the outcome err, in the requested format.
func (a api) format(r *request, v core.SchemaVersion, err error) (version, error) {
	if err == nil {
		v.Text, err = a.Format(r.ctx, r.caller, v, r.format)
	}
	return r.versionOf(v), err
}

func (a api) listSchemas(r *request) (any, error) {
	list, err := a.Select(r.ctx, r.caller, core.OpRead, r.subjectPrefix, r.deleted, r.latestOnly)
	var aliases map[string][]string
	if err == nil && r.aliases {
		aliases, err = a.Aliases(r.ctx, r.caller)
	}
	type aliased struct {
		version
		Aliases []string `json:"aliases,omitempty"`
	}
	return page(r, list, func(v core.SchemaVersion) aliased {
		names := aliases[v.Subject]
		delete(aliases, v.Subject) // repeating them for each version would multiply the response
		return aliased{r.versionOf(v), names}
	}), err
}

func (a api) schemaByID(r *request) (any, error) {
	versions, err := a.ByID(r.ctx, r.caller, r.id, r.scope)
	if err != nil {
		return nil, err
	}
	// Of the id's versions, name one of the requested subject, or else one that is not deleted.
	i := slices.IndexFunc(versions, func(v core.SchemaVersion) bool { return v.Subject == subjects.Qualify("", r.scope) })
	if i < 0 {
		i = max(0, slices.IndexFunc(versions, isLive))
	}
	v, err := a.format(r, versions[i], nil)
	return version{Subject: v.Subject, Version: v.Version, Schema: v.Schema}, err
}

func (a api) usesOfGUID(r *request) ([]core.SchemaVersion, error) {
	text := r.http.PathValue("guid")
	guid, err := uuid.Parse(text)
	if err != nil {
		return nil, core.SchemaNotFound.Errorf("Schema %.60q not found: a GUID is a UUID", text)
	}
	return a.ByGUID(r.ctx, r.caller, guid.String(), r.scope)
}

func (a api) schemaByGUID(r *request) (any, error) {
	versions, err := a.usesOfGUID(r)
	if err != nil {
		return nil, err
	}
	v, err := a.format(r, versions[0], nil)
	return version{Schema: v.Schema}, err
}

func (a api) idsByGUID(r *request) (any, error) {
	versions, err := a.usesOfGUID(r)
	slices.SortFunc(versions, func(a, b core.SchemaVersion) int {
		return cmp.Or(cmp.Compare(subjects.ContextOf(a.Subject), subjects.ContextOf(b.Subject)), cmp.Compare(a.ID, b.ID))
	})
	versions = slices.CompactFunc(versions, func(a, b core.SchemaVersion) bool { return subjects.IDOf(a) == subjects.IDOf(b) })
	return page(r, versions, func(v core.SchemaVersion) any {
		return map[string]any{"context": subjects.ContextName(subjects.ContextOf(v.Subject)), "id": v.ID}
	}), err
}

func (a api) usesOfID(r *request) ([]core.SchemaVersion, error) {
	versions, err := a.ByID(r.ctx, r.caller, r.id, r.scope)
	if !r.deleted {
		versions = slices.DeleteFunc(versions, isDeleted)
	}
	return versions, err
}

func (a api) subjectsByID(r *request) (any, error) {
	versions, err := a.usesOfID(r)
	return page(r, distinctSubjects(versions), subjectOf), err
}

func (a api) versionsByID(r *request) (any, error) {
	versions, err := a.usesOfID(r)
	return page(r, versions, func(v core.SchemaVersion) any { return map[string]any{"subject": v.Subject, "version": v.Version} }), err
}

func (a api) listSubjects(r *request) (any, error) {
	if r.context == "" && !r.http.URL.Query().Has("subjectPrefix") {
		r.subjectPrefix = subjects.AnyContext
	}
	list, err := a.Select(r.ctx, r.caller, core.OpDescribe, r.subjectPrefix, r.deleted || r.deletedOnly, false)
	if r.deletedOnly {
		live := map[string]bool{}
		for _, v := range list {
			live[v.Subject] = live[v.Subject] || !v.Deleted
		}
		list = slices.DeleteFunc(list, func(v core.SchemaVersion) bool { return live[v.Subject] })
	}
	return page(r, distinctSubjects(list), subjectOf), err
}

func (a api) listVersions(r *request) (any, error) {
	versions, err := a.Versions(r.ctx, r.caller, r.subject, r.deleted || r.deletedOnly)
	if r.deletedOnly {
		versions = slices.DeleteFunc(versions, isLive)
	}
	return page(r, versions, func(v core.SchemaVersion) int32 { return v.Version }), err
}

func (a api) version(r *request) (any, error) {
	v, err := a.Version(r.ctx, r.caller, r.subject, r.version, r.deleted)
	return a.format(r, v, err)
}

// latestWithMetadata returns the latest version that has the properties in the query.
func (a api) latestWithMetadata(r *request) (any, error) {
	query, want := r.http.URL.Query(), map[string]string{}
	if len(query["key"]) != len(query["value"]) {
		return nil, core.Invalid("query: each key needs one value")
	}
	for i, key := range query["key"] {
		want[key] = query["value"][i]
	}
	versions, err := a.Versions(r.ctx, r.caller, r.subject, r.deleted)
	for _, v := range slices.Backward(versions) {
		if subjects.HasProperties(v.Schema, want) {
			return a.format(r, v, nil)
		}
	}
	return nil, cmp.Or(err, core.SchemaNotFound.Errorf("Schema not found: no version has these metadata properties"))
}

func (a api) referrers(r *request) (any, error) {
	ids, err := a.Referrers(r.ctx, r.caller, r.subject, r.version)
	return page(r, ids, func(id int32) int32 { return id }), err
}

func (a api) register(r *request) (any, error) {
	v, err := r.schema()
	if err == nil {
		v, err = a.Register(r.ctx, r.caller, v, r.normalize)
	}
	return a.format(r, v, err)
}

func (a api) lookup(r *request) (any, error) {
	v, err := r.schema()
	if err == nil {
		v, err = a.Lookup(r.ctx, r.caller, v, r.normalize, r.deleted)
	}
	return a.format(r, v, err)
}

func (a api) check(r *request) (any, error) {
	v, err := r.schema()
	if err != nil {
		return nil, err
	}
	reasons, err := a.Check(r.ctx, r.caller, v, r.version)
	return map[string]any{"is_compatible": len(reasons) == 0, "messages": append([]string{}, reasons...)}, err
}

func (a api) delete(r *request) (any, error) {
	versions, err := a.Delete(r.ctx, r.caller, r.subject, r.version, r.permanent)
	if err == nil && r.version != 0 {
		return versions[0], nil
	}
	return versions, err
}
