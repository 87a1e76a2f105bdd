package console

import (
	"cmp"
	"crypto/rand"
	"embed"
	"errors"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

//go:embed templates static
var files embed.FS

var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"link": link, "count": formatCount, "size": formatSize, "age": formatAge, "time": formatTime,
		"setting": formatSetting, "arc": formatRange, "color": colorOf,
		"format": formatName, "words": formatWords, "relative": formatRelative, "countOf": countOf,
		"cause": causeOf, "digest": digest, "target": targetOf, "encodeACL": encodeACL, "now": time.Now,
		"timestamp": formatTimestamp, "marked": markInvisible, "jobState": jobStateOf,
		"float":  func(n int64) float64 { return float64(n) },
		"millis": func(n int64) time.Duration { return time.Duration(n) * time.Millisecond },
		"deref":  func(n *int64) int64 { return *n },
		"list":   func(items ...any) []any { return items },
	}).ParseFS(files, "templates/*.html"))
})

// Results of a page that are not rendered.
type (
	redirect string
	download []byte
)

// Proxies count response headers of over 4 KiB as a failure of the broker.
const maxLocationBytes = 2 << 10

// location returns the target without overlong parameters, or the home page if it is still too long.
func (to redirect) location() string {
	path, query, _ := strings.Cut(string(to), "?")
	kept := slices.DeleteFunc(strings.Split(query, "&"), func(pair string) bool { return len(path)+len(pair) >= maxLocationBytes })
	target := strings.TrimSuffix(path+"?"+strings.Join(kept, "&"), "?")
	if len(target) > maxLocationBytes {
		return "/ui/"
	}
	return target
}

// view is the root value of every template.
type view struct {
	*request
	Page    string // the template's name
	Section string // the path segment after /ui/
	Title   string
	Err     error
	Data    any
}

// Denied reports whether the caller lacks a permission for the page or the change.
func (v view) Denied() bool { return isDenied(v.Err) }

func isDenied(err error) bool {
	return errors.Is(err, topology.ErrForbidden) || errors.Is(err, topology.ErrUnauthenticated)
}

func (p page) respond(r *request, data any, err error) {
	section, _, _ := strings.Cut(strings.TrimPrefix(p.path, "/ui/"), "/")
	v := view{r, p.template, section, p.title, err, data}
	body := p.template
	switch data := data.(type) {
	case redirect:
		http.Redirect(r.w, r.in, data.location(), http.StatusSeeOther)
		return
	case download:
		r.w.Header().Set("Content-Disposition", `attachment; filename="value.bin"`)
		httpd.WriteText(r.w, http.StatusOK, "application/octet-stream", string(data))
		return
	case *confirmation:
		body = "confirm"
	case unsentForm:
		body = "resend"
	case nil:
		body = "unavailable"
	}
	if !r.isPost() {
		r.loadOutcome()
	}
	var out strings.Builder
	for _, name := range []string{"header", body, "footer"} {
		if err := templates().ExecuteTemplate(&out, name, v); err != nil {
			httpd.RefuseError(r.w, err)
			return
		}
	}
	httpd.WriteText(r.w, statusOf(err), "text/html; charset=utf-8", withFormID(out.String(), cmp.Or(r.formID, rand.Text())))
}

func statusOf(err error) int {
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	switch {
	case err == nil:
		return http.StatusOK
	case is(topology.ErrOutcomeUnknown):
		return http.StatusGatewayTimeout
	case isDenied(err):
		return http.StatusForbidden
	case is(topology.ErrUnknownTopic, topology.ErrUnknownGroup, topology.ErrNotFound, topology.ErrGone):
		return http.StatusNotFound
	case is(topology.ErrInvalid, topology.ErrTooLarge):
		return http.StatusBadRequest
	case is(topology.ErrConflict, core.ErrKeyReused):
		return http.StatusConflict
	case is(topology.ErrBusy):
		return http.StatusTooManyRequests
	}
	return http.StatusServiceUnavailable
}
