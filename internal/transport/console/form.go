package console

// A form takes effect once, and on the object that it showed. Brokers store nothing for that:
//
//  1. Each rendered form gets a random id. With the form's content it makes the idempotency key of
//     the service call, and any generated secret. A service without keys gets the state that the
//     user saw as a condition, or a request that sets an absolute value.
//  2. A review carries a digest of its object's identity, and so does a form that needs no review.
//     If the object has another identity by then, the user is asked again. So is a user whose change
//     would now lose more than its review allowed. A deletion's review allows twice its count, and says
//     so, because an exact count would never hold under traffic.
//  3. A change runs to its end even if the browser leaves, as it does on a second click.
//  4. A successful change ends in a redirect, which carries an outcome. That reports the service's
//     answer. Unless a key or a secret of step 1 proves that an earlier request was this form's, a
//     change that finds its work done says that it has changed nothing.
//  5. A change that fails shows its form again, with every field as it was sent.

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// These fields count only in a request's body, so that a link cannot supply them.
const (
	idField        = "form-id"
	shownField     = "form-shown" // the identity of the object on the form's page
	confirmedField = "confirmed"  // the identity of the reviewed object
	lossField      = "form-loss"  // the Loss of the review
	fromField      = "form-from"  // the page that has led to a review
	backField      = "form-back"  // the button that leaves a review
)

var (
	formIDPattern = regexp.MustCompile(`^[A-Z2-7]{26}$`)
	postFormTag   = regexp.MustCompile(`<form [^>]*method="post"[^>]*>`) // users' text has no raw < or >

	errChanged = fmt.Errorf("%w: this has changed since the page was loaded, so nothing was done; check it, and send the form again", topology.ErrConflict)
)

// withFormID adds an id to each form of a page.
func withFormID(html, id string) string {
	return postFormTag.ReplaceAllString(html, `$0<input type="hidden" name="`+idField+`" value="`+id+`">`)
}

// digest returns 52 characters of base32 that identify values by their JSON.
func digest(values ...any) string {
	hash := sha256.New()
	_ = json.NewEncoder(hash).Encode(values) // plain data always encodes
	return base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(hash.Sum(nil))
}

// derive returns unguessable text that is the same whenever this form is sent with this content.
func (r *request) derive(purpose string) string {
	return digest(purpose, r.formID, r.in.URL.Path, r.Form.Encode())
}

// idempotencyKey identifies this form and its content to a service.
func (r *request) idempotencyKey() string { return core.GeneratedKeyPrefix + r.derive("key") }

// typed returns a name that the user has entered, without the spaces and invisible characters that
// pasting adds. A name from the page's URL belongs to an existing object, and stays as it is.
func (r *request) typed(field string) string {
	name := r.Get(field)
	if r.isPost() && name == r.in.URL.Query().Get(field) {
		return name
	}
	return strings.TrimFunc(name, func(c rune) bool { return unicode.IsSpace(c) || unicode.Is(unicode.Cf, c) })
}

// checkShown fails if the form has the template "shown" for an object with another identity.
func (r *request) checkShown(identity any) error {
	if shown := r.in.PostForm.Get(shownField); shown != "" && shown != digest(identity) {
		return errChanged
	}
	return nil
}

// confirmation interrupts a change with a review, which submits the same form again.
type confirmation struct {
	Action, Effect string
	Options        []option
	// Identity is what must stay the same until the user confirms, such as an id and the old values.
	Identity any
	// Loss counts the records or jobs that the change destroys.
	Loss int64
}

// option is a checkbox that widens a confirmed change.
type option struct {
	Name, Label string
	Required    bool // without it, nothing would change
}

// lossMargin is how many times its reviewed Loss a change may destroy.
const lossMargin = 2

// MaxLoss returns the largest Loss that confirming c accepts.
func (c *confirmation) MaxLoss() int64 { return lossMargin * c.Loss }

func (c *confirmation) Error() string { return c.Action + " needs confirmation" }

// confirm returns nil if the user has confirmed a review of this identity, and otherwise a review.
func (r *request) confirm(action, effect string, identity ...any) error {
	return r.review(&confirmation{Action: action, Effect: effect, Identity: identity})
}

// review is confirm for a question with options or a loss.
func (r *request) review(question *confirmation) error {
	reviewedLoss, _ := strconv.ParseInt(r.in.PostForm.Get(lossField), 10, 64) // 0 if it is absent
	if r.hasConfirmed(question.Identity) && question.Loss <= lossMargin*reviewedLoss {
		return nil
	}
	if r.in.PostForm.Get(confirmedField) != "" {
		r.warn("This has changed since your review, so nothing was done. Review it again.")
	}
	return question
}

// hasConfirmed reports whether the form comes from a review with this Identity.
func (r *request) hasConfirmed(identity any) bool {
	return r.in.PostForm.Get(confirmedField) == digest(identity)
}

// IsChecked reports whether the form was sent with a checkbox of this name.
func (r *request) IsChecked(name string) bool { return r.in.PostForm.Has(name) }

// IsSelected reports whether the form was sent with the checkbox of a job.
func (r *request) IsSelected(id string) bool { return slices.Contains(r.in.PostForm["selected"], id) }

// finishDeletion is finish for the deletion of what subject names, such as "Topic t".
func (r *request) finishDeletion(err error, next, subject string) (string, error) {
	if statusOf(err) == http.StatusNotFound {
		return r.finishUnchanged(next, subject+" no longer exists.")
	}
	return r.finish(err, next, subject+" is deleted.")
}

// Carried returns the hidden fields of a review. Its URL has the others.
func (r *request) Carried(question *confirmation) url.Values {
	query := r.in.URL.Query()
	fields := maps.Clone(r.Form)
	maps.DeleteFunc(fields, func(name string, values []string) bool {
		isOption := slices.ContainsFunc(question.Options, func(o option) bool { return o.Name == name })
		isOfEarlierReview := name == idField || name == confirmedField || name == lossField
		return isOption || isOfEarlierReview || slices.Equal(values, query[name])
	})
	if question.Loss > 0 {
		fields.Set(lossField, strconv.FormatInt(question.Loss, 10))
	}
	if referrer, err := url.Parse(r.in.Referer()); err == nil && referrer.Path != "" && !r.in.PostForm.Has(fromField) {
		fields.Set(fromField, referrer.RequestURI())
	}
	return fields
}

// post handles a form. Unless that succeeds, it shows the form's page with what was typed.
func (p page) post(r *request) (any, error) {
	if r.in.PostForm.Has(backField) {
		from := localURL(cmp.Or(r.in.PostForm.Get(fromField), r.With()))
		if path, _, _ := strings.Cut(from, "?"); path != r.in.URL.Path {
			return redirect(from), nil
		}
		return p.show(r)
	}

	r.formID = r.in.PostForm.Get(idField)
	if !formIDPattern.MatchString(r.formID) {
		r.formID = rand.Text()
	}
	next, err := p.submit(r)
	if err == nil {
		return r.redirectWithOutcome(cmp.Or(next, r.With())), nil
	}
	if question, ok := errors.AsType[*confirmation](err); ok {
		r.formID = ""
		return question, nil
	}
	data, showErr := p.show(r) // it keeps the id, because the outcome may be unknown
	hasSecret := r.Get("password") != "" || r.Get("token") != ""
	if data == nil && isOutage(showErr) && !hasSecret {
		fields := maps.Clone(r.in.PostForm)
		fields.Del(idField)
		return unsentForm(fields), err
	}
	return data, err
}

// unsentForm holds the fields of a form whose page cannot be shown during an outage.
type unsentForm url.Values
