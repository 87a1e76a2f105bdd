package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	signInPath     = "/ui/sign-in"
	signInTemplate = "sign-in" // its pages need no credentials
	sessionCookie  = "skein_console"
	maxTokenBytes  = 4000 // browsers drop larger cookies
)

// Sessions exchanges a verified password for a token that every broker accepts.
type Sessions interface {
	// OpenSession fails if the password in c.Login has changed since it was verified.
	OpenSession(ctx context.Context, c core.Caller) (secret string, _ error)
	// CloseSession revokes a token from OpenSession, and ignores any other.
	CloseSession(ctx context.Context, secret string) error
}

// authenticate identifies the caller by the session cookie, an Authorization header from an
// authenticating proxy, or a client certificate, in that order.
func authenticate(r *request) (err error) {
	cr := core.Credentials{Certificate: httpd.ConnOf(r.ctx).Certificate(), Token: sessionOf(r)}
	if cr.Token == "" {
		if cr, err = guard.ParseAuthorization(cr, r.in.Header.Get("Authorization")); err != nil {
			return err
		}
	}
	err = admit(r, cr)
	if errors.Is(err, topology.ErrUnauthenticated) && sessionOf(r) != "" {
		setSession(r, "")
	}
	return err
}

func admit(r *request, cr core.Credentials) error {
	cr.RemoteAddr = r.in.RemoteAddr
	caller, err := r.Guard.Admit(r.ctx, r.Caller, cr, guard.Authenticated, "")
	if err == nil {
		caller.Login = &cr
		r.Caller, r.ctx = caller, core.WithCaller(r.ctx, caller)
	}
	return err
}

func sessionOf(r *request) string {
	if c, err := r.in.Cookie(sessionCookie); err == nil {
		return c.Value
	}
	return ""
}

// setSession sets the cookie, or deletes it if secret is empty. It deletes the outcomes of the previous
// session, which may hold a new password or token.
func setSession(r *request, secret string) {
	r.setCookie(sessionCookie, secret, 0)
	for _, c := range r.in.Cookies() {
		if strings.HasPrefix(c.Name, outcomeCookie) {
			r.setCookie(c.Name, "", 0)
		}
	}
}

// usesTLS reports whether the browser uses HTTPS, possibly to a proxy that terminates it.
func usesTLS(r *http.Request) bool {
	if origin := r.Header.Get("Origin"); strings.HasPrefix(origin, "http") {
		return strings.HasPrefix(origin, "https://")
	}
	return httpd.ConnOf(r.Context()).Encrypted() || strings.HasPrefix(r.Header.Get("X-Forwarded-Proto"), "https")
}

// showSignIn says why the token of an authenticating proxy is rejected, which has led the browser here.
func showSignIn(r *request) (any, error) {
	cr, _ := guard.ParseAuthorization(core.Credentials{}, r.in.Header.Get("Authorization"))
	if r.Guard == nil || cr.Token == "" {
		return struct{}{}, nil
	}
	return struct{}{}, admit(r, cr)
}

// HasSession reports whether the caller has signed in here. Signing out would not end a proxy's login.
func (r *request) HasSession() bool { return sessionOf(r) != "" }

func signIn(r *request) (string, error) {
	form := r.in.PostForm
	cr := core.Credentials{Token: strings.TrimSpace(form.Get("token"))}
	switch {
	case len(cr.Token) > maxTokenBytes:
		return "", core.Invalid("token: must be at most %d bytes to fit in a cookie", maxTokenBytes)
	case cr.Token == "" && form.Get("user") == "":
		return "", core.Invalid("sign-in: enter a user name and password, or a token")
	case cr.Token == "":
		cr.User, cr.Password = r.typed("user"), form.Get("password")
	}
	secret, err := cr.Token, admit(r, cr)
	if err == nil && secret == "" {
		secret, err = r.Sessions.OpenSession(r.ctx, r.Caller)
	}
	if err != nil {
		return "", err
	}
	if previous := sessionOf(r); previous != "" && previous != secret {
		if err := closeSession(r); err != nil {
			r.warn("This browser's previous session stays valid until it expires, because " + causeOf(err) + ".")
		}
	}
	r.Guard.Authorizer.SignedIn(r.Caller)
	setSession(r, secret)
	return localURL(r.Get("next")), nil
}

// localURL returns next if it is a console page, so that a link cannot redirect to another site.
func localURL(next string) string {
	path, _, _ := strings.Cut(next, "?")
	isEscaped := !strings.ContainsFunc(next, func(c rune) bool { return c > '~' }) // or else it would grow in the header
	if !strings.HasPrefix(path, "/ui/") || strings.ContainsAny(path, `.\%`) || !isEscaped {
		return "/ui/"
	}
	return next
}

func signOut(r *request) (string, error) {
	setSession(r, "")
	if err := closeSession(r); err != nil {
		return "", fmt.Errorf("signed out of this browser, but cannot revoke the session: %w", err)
	}
	return signInPath, nil
}

// closeSession revokes the session of the request's cookie.
func closeSession(r *request) error {
	ctx, cancel := context.WithTimeout(r.ctx, checkTimeout)
	defer cancel()
	cr := core.Credentials{Token: sessionOf(r), RemoteAddr: r.in.RemoteAddr}
	principal, _ := r.Guard.Authenticator.Authenticate(ctx, cr) // only for the audit log
	err := r.Sessions.CloseSession(ctx, cr.Token)
	if principal != "" {
		r.Guard.Authorizer.SignedOut(core.Caller{Principal: principal, Login: &cr}, err)
	}
	return err
}
