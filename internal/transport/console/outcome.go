package console

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// An outcome crosses the redirect in a cookie, which the URL only names. Every broker can therefore
// show it, a link cannot claim one, and a secret enters no URL.
const (
	outcomeParameter = "done"
	outcomeCookie    = "skein_done_"
	outcomeLifetime  = 5 * time.Minute
	maxOutcomeBytes  = 1100 // as JSON; with maxLocationBytes, the headers stay below 4 KiB
)

// outcome is what a page says about the change that has led to it.
type outcome struct {
	Outcome  []string `json:",omitempty"` // what was done
	Warnings []string `json:",omitempty"` // and what was not
	Secret   *secret  `json:",omitempty"`
}

// secret is a new password or token.
type secret struct{ Subject, Value, Viewer string }

func (r *request) report(format string, args ...any) {
	r.Outcome = append(r.Outcome, fmt.Sprintf(format, args...))
}

func (r *request) warn(sentences ...string) { r.Warnings = append(r.Warnings, sentences...) }

// finish ends a change whose last step has returned err. After a success, the page next shows the notice.
func (r *request) finish(err error, next, notice string) (string, error) {
	if err == nil {
		r.report("%s", notice)
	}
	return next, err
}

// finishUnchanged ends a form that has had no effect. The page next shows the reason, which is a sentence.
func (r *request) finishUnchanged(next, reason string) (string, error) {
	r.warn(nothingChanged + " " + reason)
	return next, nil
}

const nothingChanged = "Nothing was changed."

// encode shortens the outcome until it fits in a cookie.
func (o outcome) encode() string {
	warnings := o.Warnings
	text, _ := json.Marshal(o) // strings always encode
	for kept := len(warnings) - 1; kept >= 0 && len(text) > maxOutcomeBytes; kept-- {
		omitted := fmt.Sprintf("This page has no space for %s.", countOf(len(warnings)-kept, "further warning"))
		o.Warnings = append(warnings[:kept:kept], omitted)
		text, _ = json.Marshal(o)
	}
	return base64.RawURLEncoding.EncodeToString(text)
}

func (r *request) redirectWithOutcome(next string) redirect {
	target, err := url.Parse(next)
	if err != nil {
		return redirect(next)
	}
	if len(r.Outcome) == 0 && len(r.Warnings) == 0 && r.Secret == nil {
		return redirect(next)
	}
	id := rand.Text()[:10]
	r.setCookie(outcomeCookie+id, r.outcome.encode(), outcomeLifetime)
	return redirect(withQuery(target.Path, target.Query(), []any{outcomeParameter, id}))
}

// loadOutcome takes the outcome that the URL names. It is shown once, but a secret survives a reload.
func (r *request) loadOutcome() {
	cookie, err := r.in.Cookie(outcomeCookie + r.Get(outcomeParameter))
	if err != nil {
		return
	}
	var o outcome
	text, _ := base64.RawURLEncoding.DecodeString(cookie.Value)
	_ = json.Unmarshal(text, &o) // a damaged cookie says nothing
	if o.Secret == nil || o.Secret.Viewer != r.Caller.Principal {
		o.Secret = nil
		r.setCookie(cookie.Name, "", 0)
	}
	r.Outcome = o.Outcome
	r.Secret = o.Secret
	r.Warnings = append(o.Warnings, r.Warnings...)
}

// setCookie deletes the cookie if value is empty. Without a lifetime, it lasts until the browser closes.
func (r *request) setCookie(name, value string, lifetime time.Duration) {
	c := &http.Cookie{
		Name: name, Value: value, Path: "/ui", MaxAge: int(lifetime.Seconds()),
		HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: usesTLS(r.in),
	}
	if value == "" {
		c.MaxAge = -1
	}
	http.SetCookie(r.w, c)
}
