package registryhttp

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// maxBodyBytes leaves space for a schema of the largest size to be escaped.
const maxBodyBytes = 4 << 20

// request holds the parameters that the routes share. Absent ones are zero.
type request struct {
	w      http.ResponseWriter
	http   *http.Request
	ctx    context.Context
	caller core.Caller

	context     string // that the URL selected, such as ":.:", or ""
	scope       string // of an id
	subject     string
	version, id int32

	deleted, deletedOnly, latestOnly, normalize, permanent, force, defaultToGlobal bool
	subjectPrefix, format                                                          string
	aliases                                                                        bool
	offset, limit                                                                  int
}

func parseRequest(w http.ResponseWriter, hr *http.Request) (_ *request, err error) {
	q := hr.URL.Query()
	r := &request{
		w: w, http: hr, ctx: hr.Context(), caller: httpd.CallerOf(hr), subject: hr.PathValue("subject"),
		format: q.Get("format"),
	}
	r.context, _ = r.ctx.Value(contextKey{}).(string)
	r.scope, r.subjectPrefix = r.within(q.Get("subject")), subjects.Qualify("", r.within(q.Get("subjectPrefix")))
	for name, flag := range map[string]*bool{
		"deleted": &r.deleted, "deletedOnly": &r.deletedOnly, "latestOnly": &r.latestOnly, "normalize": &r.normalize,
		"permanent": &r.permanent, "force": &r.force, "defaultToGlobal": &r.defaultToGlobal, "aliases": &r.aliases,
	} {
		if *flag, err = httpd.ParseBool(q, name, false); err != nil {
			return nil, err
		}
	}
	for name, number := range map[string]*int{"offset": &r.offset, "limit": &r.limit} {
		if text := q.Get(name); text != "" {
			if *number, err = strconv.Atoi(text); err != nil {
				return nil, core.Invalid("%s %.40q: must be a whole number", name, text)
			}
		}
	}
	if text := hr.PathValue("id"); text != "" {
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return nil, core.SchemaNotFound.Errorf("Schema %.40q not found: an id is a 32-bit number", text)
		}
		r.id = int32(id)
	}
	switch text := hr.PathValue("version"); text {
	case "":
	case "latest", "-1":
		r.version = core.LatestVersion
	default:
		version, err := strconv.ParseInt(text, 10, 32)
		if err != nil || version < 1 {
			return nil, core.InvalidVersion.Errorf(`The specified version %.40q is not a valid version id. Allowed values are between [1, 2^31-1] and the string "latest"`, text)
		}
		r.version = int32(version)
	}
	return r, nil
}

// decode ignores unknown fields, which newer clients add.
func (r *request) decode(v any) error {
	body, release, err := httpd.ReadBody(r.w, r.http, maxBodyBytes)
	if err != nil {
		return err
	}
	defer release()
	if err := requestjson.Unmarshal(body, v); err != nil {
		return core.Invalid("body: %w", err)
	}
	return nil
}

// schema reads the body of a request about a schema. ID and Version are 0 unless they are chosen.
func (r *request) schema() (core.SchemaVersion, error) {
	var body struct {
		core.Schema
		ID      int32 `json:"id"`
		Version int32 `json:"version"`
	}
	if err := r.decode(&body); err != nil {
		return core.SchemaVersion{}, err
	}
	for _, part := range []*json.RawMessage{&body.Metadata, &body.RuleSet} {
		if string(*part) == "null" {
			*part = nil
		}
	}
	switch guid, invalid := uuid.Parse(body.GUID); {
	case body.ID <= 0 || body.GUID == "": // only an import chooses it
		body.GUID = ""
	case invalid != nil:
		return core.SchemaVersion{}, core.InvalidSchema.Errorf("Invalid guid %.60q: must be a UUID", body.GUID)
	default:
		body.GUID = guid.String()
	}
	return core.SchemaVersion{Subject: r.subject, ID: max(body.ID, 0), Version: max(body.Version, 0), Schema: body.Schema}, nil
}

// page returns the part of a list that the request asks for, converted. It is never nil.
func page[T, U any](r *request, list []T, convert func(T) U) []U {
	list = list[min(max(r.offset, 0), len(list)):]
	if r.limit > 0 {
		list = list[:min(r.limit, len(list))]
	}
	converted := make([]U, len(list))
	for i, item := range list {
		converted[i] = convert(item)
	}
	return converted
}
