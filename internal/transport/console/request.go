package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// request is one page request. Templates use its exported fields and methods.
type request struct {
	*Config
	Caller core.Caller
	Form   url.Values // the query and the body
	// Queue is the definition of the queue whose page this is, once that is known.
	Queue *topology.Queue
	outcome

	formID string // of the form that is being handled
	ctx    context.Context
	w      http.ResponseWriter
	in     *http.Request

	readings []string // of the search text in lower case; see matches
}

// readForm adds the body of a POST to r.Form. Its memory stays charged until release.
func (r *request) readForm(limit int64, isUnverified bool) (release func(), _ error) {
	body, release, err := httpd.HoldBody(r.w, r.in, limit, isUnverified)
	if errors.Is(err, topology.ErrTooLarge) {
		return nil, fmt.Errorf("the form exceeds %s: %w", units.FormatSize(limit), topology.ErrTooLarge)
	}
	if err != nil {
		return nil, err
	}
	r.in.PostForm, err = url.ParseQuery(string(body))
	if err != nil {
		release()
		return nil, core.Invalid("form: %v", err)
	}
	for name, values := range r.in.PostForm {
		r.Form[name] = slices.Clone(values)
	}
	return release, nil
}

// checkOrigin rejects changes from other sites. As in the API, a list of origins also stops a page
// that rebinds its DNS name to the broker.
func (r *request) checkOrigin() error {
	if err := new(http.CrossOriginProtection).Check(r.in); err != nil {
		return fmt.Errorf("%w: %w", topology.ErrForbidden, err)
	}
	origin := r.in.Header.Get("Origin")
	listed := slices.ContainsFunc(r.Origins, func(o string) bool { return o == "*" || strings.EqualFold(o, origin) })
	if r.in.Method == http.MethodPost && origin != "" && len(r.Origins) > 0 && !listed {
		return fmt.Errorf("%w: add %.200q to SKEIN_ALLOWED_ORIGINS", topology.ErrForbidden, origin)
	}
	return nil
}

// Get returns a form value.
func (r *request) Get(name string) string { return r.Form.Get(name) }

// Group returns the name of the page's group or queue. A queue has the permissions of that group.
func (r *request) Group() string { return cmp.Or(r.Get("queue"), r.Get("group")) }

func (r *request) isPost() bool { return r.in.Method == http.MethodPost }

// number parses a form value that must not be negative.
func (r *request) number(name string, bits int) (int64, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(r.Get(name)), 10, bits)
	if err != nil || n < 0 {
		return 0, core.Invalid("%s %.40q: must be a whole number, 0 or greater", name, r.Get(name))
	}
	return n, nil
}

// numberOr is like number, for an optional value.
func (r *request) numberOr(name string, fallback int64) (int64, error) {
	if r.Get(name) == "" {
		return fallback, nil
	}
	return r.number(name, 53)
}

// partition returns the selected partition, or nil.
func (r *request) partition() (*topology.Partition, error) {
	if r.Get("partition") == "" {
		return nil, nil
	}
	n, err := r.number("partition", 32)
	return new(topology.Partition(n)), err
}

func (r *request) time(name string) (time.Time, error) {
	t, err := units.ParseTimeOrAgo(r.Get(name), time.UTC, time.Now())
	if err != nil {
		return t, core.Invalid("%s: %v", name, err)
	}
	if warning := units.TimeWarning(r.Get(name)); warning != "" {
		r.warn(warning)
	}
	return t, nil
}

// Can reports whether to offer an operation on the page's topic or group, or on the cluster. The
// core interfaces enforce the permission.
func (r *request) Can(op core.Operation, resource core.ResourceType) bool {
	switch resource {
	case core.ResourceCluster:
		return r.permits(op, resource, "")
	case core.ResourceGroup:
		return r.permits(op, resource, r.Group())
	}
	return r.permits(op, resource, r.Get(string(resource)))
}

func (r *request) permits(op core.Operation, resource core.ResourceType, name string) bool {
	return r.Guard == nil || r.Guard.Authorizer.Permits(r.Caller, op, resource, name)
}

// authorize checks a permission for data that core does not guard, or ahead of a change.
func (r *request) authorize(op core.Operation, resource core.ResourceType, name string) error {
	if r.Guard == nil {
		return nil
	}
	return r.Guard.Authorizer.Authorize(r.Caller, op, resource, name)
}

// CanCreateTopics reports whether the caller may create a topic of any name, or of a name or prefix
// that one of the caller's ACLs lists.
func (r *request) CanCreateTopics() bool {
	if r.Guard == nil {
		return true
	}
	permitted, _ := r.Guard.PermitsSomeTopic(r.Caller, core.OpCreate)
	return permitted
}

// With returns the page's URL with some parameters replaced.
func (r *request) With(pairs ...any) string {
	q := r.in.URL.Query()
	q.Del(outcomeParameter)
	return withQuery(r.in.URL.Path, q, pairs)
}

// link returns a URL from alternating parameter names and values. It omits empty values.
func link(path string, pairs ...any) string { return withQuery(path, url.Values{}, pairs) }

func withQuery(path string, q url.Values, pairs []any) string {
	for pair := range slices.Chunk(pairs, 2) {
		q.Set(fmt.Sprint(pair[0]), fmt.Sprint(pair[1]))
	}
	maps.DeleteFunc(q, func(_ string, values []string) bool { return values[0] == "" })
	return (&url.URL{Path: path, RawQuery: q.Encode()}).String()
}

// actionContext ends early enough to show the page after a bulk action that has run out of time.
func (r *request) actionContext() (context.Context, context.CancelFunc) {
	deadline, _ := r.ctx.Deadline()
	return context.WithDeadline(r.ctx, deadline.Add(-renderTime))
}
