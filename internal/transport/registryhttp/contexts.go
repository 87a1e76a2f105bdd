package registryhttp

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
)

// contextKey is the key of the schema context that a request's URL selected, as the client would
// spell it before a subject.
type contextKey struct{}

// parseContext accepts "name", ".name" and ":.name:", and returns the last form.
func parseContext(text string) (string, error) {
	name := strings.TrimPrefix(strings.Trim(text, ":"), ".")
	if strings.Contains(name, ":") || name == "*" || subjects.CheckName("x"+name) != nil {
		return "", core.InvalidSubject.Errorf("Invalid context %.100q: must be a name without colons or control characters, shorter than a subject", text)
	}
	return ":." + name + ":", nil
}

// resolveContext removes /contexts/{context} from the path of r, and makes the subject in it absolute.
// It runs before routing, so that permissions are checked on the name that the registry uses.
func resolveContext(r *http.Request) (_ *http.Request, err error) {
	parts := strings.FieldsFunc(r.URL.EscapedPath(), func(c rune) bool { return c == '/' })[1:] // after the prefix
	for i := range parts {
		parts[i], _ = url.PathUnescape(parts[i]) // EscapedPath returns a valid encoding
	}
	original, selected := slices.Clone(parts), ""
	if len(parts) > 2 && parts[0] == "contexts" {
		if selected, err = parseContext(parts[1]); err != nil {
			return nil, err
		}
		parts = parts[2:]
	}
	switch {
	case len(parts) == 0:
	case len(parts) <= 2 && (parts[0] == "config" || parts[0] == "mode"):
		name := subjects.Qualify(selected, strings.Join(parts[1:], ""))
		if parts = parts[:1]; name != "" {
			parts = append(parts, name)
		}
	case len(parts) > 1 && parts[0] == "subjects":
		parts[1] = subjects.Qualify(selected, parts[1])
	case len(parts) > 2 && parts[0] == "compatibility":
		parts[2] = subjects.Qualify(selected, parts[2])
	case !slices.Contains([]string{"subjects", "schemas", "contexts", "exporters"}, parts[0]):
		return r, nil // the router must not find another spelling of it in the default context
	}
	if slices.Equal(parts, original) {
		return r, nil
	}
	u := *r.URL
	u.Path, u.RawPath = prefix, prefix
	for _, part := range parts {
		if part == "" { // the router would drop it, and select another route
			return nil, subjects.CheckName(part)
		}
		u.Path += "/" + part
		u.RawPath += "/" + url.PathEscape(part)
	}
	r = r.WithContext(context.WithValue(r.Context(), contextKey{}, selected))
	r.URL = &u
	return r, nil
}

// within returns a subject or a prefix from the query, in the context of the URL unless it names another.
func (r *request) within(name string) string {
	if own, rest := subjects.Split(name); r.context != "" && (own == "" || own == subjects.AnyContext) {
		return r.context + rest
	}
	return name
}

func (a api) listContexts(r *request) (any, error) {
	contexts, err := a.Contexts(r.ctx, r.caller)
	prefix := r.http.URL.Query().Get("contextPrefix")
	contexts = slices.DeleteFunc(contexts, func(c string) bool { return !strings.HasPrefix(subjects.ContextName(c), prefix) })
	return page(r, contexts, subjects.ContextName), err
}

func (a api) deleteContext(r *request) (any, error) {
	name, err := parseContext(r.http.PathValue("context"))
	if err != nil {
		return nil, err
	}
	return nil, a.DeleteContext(r.ctx, r.caller, subjects.Qualify("", name))
}

func createExporter(*request) (any, error) {
	return nil, core.OperationNotPermitted.Errorf("Exporters are not supported; to copy schemas to another Skein cluster, run 'broker schemas import' there")
}
