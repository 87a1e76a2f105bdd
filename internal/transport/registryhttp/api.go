// Package registryhttp serves the REST API of Confluent's Schema Registry under /registry.
package registryhttp

import (
	"context"
	"errors"
	"net/http"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const prefix = "/registry"

// Registry is the schema registry, which checks permissions. registry.Service documents its methods.
type Registry interface {
	Select(ctx context.Context, c core.Caller, op core.Operation, prefix string, withDeleted, latestOnly bool) ([]core.SchemaVersion, error)
	Contexts(ctx context.Context, c core.Caller) ([]string, error)
	Aliases(ctx context.Context, c core.Caller) (map[string][]string, error)
	Versions(ctx context.Context, c core.Caller, subject string, withDeleted bool) ([]core.SchemaVersion, error)
	Version(ctx context.Context, c core.Caller, subject string, version int32, withDeleted bool) (core.SchemaVersion, error)
	Referrers(ctx context.Context, c core.Caller, subject string, version int32) ([]int32, error)
	ByID(ctx context.Context, c core.Caller, id int32, scope string) ([]core.SchemaVersion, error)
	ByGUID(ctx context.Context, c core.Caller, guid, scope string) ([]core.SchemaVersion, error)
	Format(ctx context.Context, c core.Caller, v core.SchemaVersion, format string) (string, error)

	Register(ctx context.Context, c core.Caller, v core.SchemaVersion, normalize bool) (core.SchemaVersion, error)
	Lookup(ctx context.Context, c core.Caller, v core.SchemaVersion, normalize, withDeleted bool) (core.SchemaVersion, error)
	Check(ctx context.Context, c core.Caller, v core.SchemaVersion, version int32) ([]string, error)
	Delete(ctx context.Context, c core.Caller, subject string, version int32, permanent bool) ([]int32, error)
	DeleteContext(ctx context.Context, c core.Caller, name string) error

	Settings(ctx context.Context, c core.Caller, subject string) (own, effective core.SubjectSettings, _ error)
	Configure(ctx context.Context, c core.Caller, subject string, force bool, edit func(*core.SubjectSettings) error) (core.SubjectSettings, error)
}

type api struct{ Registry }

// rawSchema is a response that is sent as it is, instead of as a JSON string.
type rawSchema core.Schema

// Register adds the routes of a registry to a router.
func Register(router *httpd.Router, registry Registry) {
	a := api{registry}
	constant := func(v any) func(*request) (any, error) { return func(*request) (any, error) { return v, nil } }
	for _, route := range []struct {
		method, path string
		handle       func(*request) (any, error)
	}{
		{"GET", "", constant(struct{}{})}, // tools use it as a health check
		{"GET", "/contexts", a.listContexts},
		{"DELETE", "/contexts/{context}", a.deleteContext},
		{"GET", "/exporters", constant([]string{})},
		{"POST", "/exporters", createExporter},
		{"GET", "/schemas/types", constant([]string{"AVRO", "JSON", "PROTOBUF"})},

		{"GET", "/schemas", a.listSchemas},
		{"GET", "/schemas/ids/{id}", a.schemaByID},
		{"GET", "/schemas/ids/{id}/schema", raw(a.schemaByID)},
		{"GET", "/schemas/ids/{id}/subjects", a.subjectsByID},
		{"GET", "/schemas/ids/{id}/versions", a.versionsByID},
		{"GET", "/schemas/guids/{guid}", a.schemaByGUID},
		{"GET", "/schemas/guids/{guid}/ids", a.idsByGUID},

		{"GET", "/subjects", a.listSubjects},
		{"POST", "/subjects/{subject}", a.lookup},
		{"DELETE", "/subjects/{subject}", a.delete},
		{"GET", "/subjects/{subject}/metadata", a.latestWithMetadata},
		{"GET", "/subjects/{subject}/versions", a.listVersions},
		{"POST", "/subjects/{subject}/versions", a.register},
		{"GET", "/subjects/{subject}/versions/{version}", a.version},
		{"DELETE", "/subjects/{subject}/versions/{version}", a.delete},
		{"GET", "/subjects/{subject}/versions/{version}/schema", raw(a.version)},
		{"GET", "/subjects/{subject}/versions/{version}/referencedby", a.referrers},
		{"POST", "/compatibility/subjects/{subject}/versions", a.check},
		{"POST", "/compatibility/subjects/{subject}/versions/{version}", a.check},

		{"GET", "/config", a.config},
		{"PUT", "/config", a.setConfig},
		{"DELETE", "/config", a.resetConfig},
		{"GET", "/config/{subject}", a.config},
		{"PUT", "/config/{subject}", a.setConfig},
		{"DELETE", "/config/{subject}", a.resetConfig},
		{"GET", "/mode", a.mode},
		{"PUT", "/mode", a.setMode},
		{"DELETE", "/mode", a.resetMode},
		{"GET", "/mode/{subject}", a.mode},
		{"PUT", "/mode/{subject}", a.setMode},
		{"DELETE", "/mode/{subject}", a.resetMode},
	} {
		router.HandleFunc(route.method+" "+prefix+route.path, func(w http.ResponseWriter, hr *http.Request) {
			var result any
			r, err := parseRequest(w, hr)
			if err == nil {
				result, err = route.handle(r)
			}
			respond(w, result, err)
		})
	}
}

func raw(handle func(*request) (any, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		result, err := handle(r)
		v, _ := result.(version)
		return rawSchema(v.Schema), err
	}
}

func respond(w http.ResponseWriter, result any, err error) {
	rejection, isRejection := errors.AsType[*core.SchemaError](err)
	schema, isRaw := result.(rawSchema)
	switch {
	case isRejection:
		httpd.RefuseWith(w, rejection.Code.Status(), rejection.Message, map[string]any{"error_code": rejection.Code})
	case err != nil:
		httpd.RefuseError(w, err)
	case result == nil:
		w.WriteHeader(http.StatusNoContent)
	case isRaw:
		contentType := "application/json"
		if schema.Type == "PROTOBUF" {
			contentType = ""
		}
		w.Header().Set("X-Content-Type-Options", "nosniff")
		httpd.WriteText(w, http.StatusOK, contentType, schema.Text)
	default:
		httpd.WriteJSON(w, http.StatusOK, result)
	}
}
