package guard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/sse"
)

// Protect enforces the permission that Routes declares for route, and denies an undeclared route.
// If access is revoked while next runs, the request's context ends with the denial as its cause.
func (g *Guard) Protect(route string, next http.Handler) http.Handler {
	p, declared := Routes[route]
	if p.Public {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !declared {
			httpd.RefuseError(w, fmt.Errorf("%w: route %s declares no permission", topology.ErrForbidden, route))
			return
		}
		caller, name := httpd.CallerOf(r), r.PathValue(p.PathValue)
		cr, err := credentialsOf(r, route)
		if err == nil {
			caller, err = g.Admit(r.Context(), caller, cr, p, name)
		}
		if err != nil {
			deny(w, r, err)
			return
		}
		caller.Login = &cr
		ctx, revoke := context.WithCancelCause(core.WithCaller(r.Context(), caller))
		defer revoke(nil)
		defer g.Watch(ctx, caller, cr, p, name, revoke)()
		r = r.WithContext(ctx)
		if r.ContentLength != 0 {
			r.Body = revocableBody{r.Body, ctx}
		}
		next.ServeHTTP(w, r)
	})
}

func deny(w http.ResponseWriter, r *http.Request, err error) {
	if Disconnects(err) && r.ProtoMajor == 1 { // on HTTP/2, other requests may share the connection
		w.Header().Set("Connection", "close")
	}
	eventSource := sse.IsEventSource(r)
	if eventSource && sse.IsTransient(err) {
		httpd.MarkError(w)
		sse.WriteUnavailable(w, r, err)
		return
	}
	if errors.Is(err, topology.ErrUnauthenticated) && (eventSource || r.Header.Get("Sec-Fetch-Mode") != "") {
		w.Header().Set("WWW-Authenticate", httpd.BearerChallenge) // Basic would open a login dialog
	}
	if _, missing := r.Cookie(tokenCookie); eventSource && missing != nil && errors.Is(err, topology.ErrUnauthenticated) {
		err = fmt.Errorf("%w; no %s cookie arrived: a page on another site, such as http://localhost, must use fetch with an Authorization header", err, tokenCookie)
	}
	httpd.RefuseError(w, err)
}

// revocableBody keeps a slow upload from completing after its credentials were revoked.
type revocableBody struct {
	io.ReadCloser
	ctx context.Context
}

func (b revocableBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if denial := httpd.Revoked(b.ctx); denial != nil {
		return 0, denial
	}
	return n, err
}
