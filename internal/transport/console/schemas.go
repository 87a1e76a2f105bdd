package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

func showSchemas(r *request) (any, error) {
	all, err := r.Registry.ListSchemas(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	return searched(r, all, func(v core.SchemaVersion) []string { return []string{v.Subject} }), nil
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
	if r.Get("id") == "" || !errors.Is(err, topology.ErrNotFound) {
		return v, err
	}
	all, err := r.Registry.ListSchemas(r.ctx, r.Caller)
	for _, latest := range all {
		if fmt.Sprint(latest.ID) == r.Get("id") {
			return redirect(link("/ui/schema", "schema", latest.Subject, "version", latest.Version)), nil
		}
	}
	return nil, cmp.Or(err, fmt.Errorf("schema %.20s %w in this subject, or as the latest version of another that you may read", r.Get("id"), topology.ErrNotFound))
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
		return nil, fmt.Errorf("version %.20q %w", r.Get("version"), topology.ErrNotFound)
	}
	return subjectView{info.Compatibility, versions[i], newContent([]byte(versions[i].Text), schema.MaxBytes), paginate(r, versions)}, nil
}

func formatName(format any) string {
	return map[schema.Format]string{schema.Avro: "Avro", schema.Protobuf: "Protobuf", schema.JSON: "JSON Schema"}[schema.Format(fmt.Sprint(format))]
}
