package httpd

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// KeepHeadersParam marks the URL of a webhook. Its sender may add parameters and headers of its own.
const KeepHeadersParam = "keepHeaders"

// maxDeleteBody bounds the body of a DELETE, which is read only to find its fields.
const maxDeleteBody = 64 << 10

// checkInput wraps the handler of a route with the rule for input that the route does not understand.
// The aliases in a request's query must have been resolved.
func (p Policy) checkInput(route string, next http.Handler) http.Handler {
	parameters, isListed := p.Parameters[route]
	if !isListed {
		return next
	}
	headers := p.Headers[route]
	isForeign := p.IsForeign != nil && p.IsForeign(route)
	takesWebhooks := slices.Contains(parameters, KeepHeadersParam)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		problems := queryProblems(r, parameters)
		problems = append(problems, headerProblems(r, headers, parameters)...)
		isWebhook := takesWebhooks && len(problems) > 0 && r.URL.Query().Get(KeepHeadersParam) != ""
		if rw := responseOf(w); rw != nil {
			rw.isStrict = !isForeign && !isWebhook
		}

		var err error
		if isForeign || isWebhook {
			err = checkSafeguards(r, parameters)
			for _, problem := range problems {
				warnIgnored(w, problem)
			}
		} else if len(problems) > 0 {
			err = invalidInput(problems[0])
			if takesWebhooks {
				err = fmt.Errorf("%w (if a webhook's sender adds it, put %s=HEADER in the URL)", err, KeepHeadersParam)
			}
		}
		if err = cmp.Or(err, checkDeleteBody(w, r)); err == nil {
			next.ServeHTTP(w, r)
			return
		}
		if p.Rejected != nil {
			p.Rejected(route, r, err)
		}
		w.Header().Del(WarningHeader)
		RefuseError(w, err)
	})
}

// NotUnderstood handles a part of a request's body that its handler cannot use. On Skein's own routes it
// returns a topology.ErrInvalid. On a route that another system defines, and for a request from a peer,
// it adds a warning and returns nil.
func NotUnderstood(w http.ResponseWriter, problem string) error {
	if rw := responseOf(w); rw != nil && rw.isStrict {
		return invalidInput(problem)
	}
	warnIgnored(w, problem)
	return nil
}

// NotDecoded is NotUnderstood for a body that failed to decode with err. No route ignores a repeated field.
func NotDecoded(w http.ResponseWriter, err error, problem string) error {
	if errors.Is(err, requestjson.ErrDuplicate) {
		return invalidInput(err.Error())
	}
	return NotUnderstood(w, problem)
}

func invalidInput(problem string) error {
	return fmt.Errorf("%w request: %s", topology.ErrInvalid, problem)
}

func warnIgnored(w http.ResponseWriter, problem string) { Warn(w, "ignored: "+problem) }

// checkDeleteBody treats the fields in the body of a DELETE as unknown, since no route reads them.
func checkDeleteBody(w http.ResponseWriter, r *http.Request) error {
	if r.Method != http.MethodDelete || r.ContentLength == 0 {
		return nil
	}
	body, release, err := ReadBody(w, r, maxDeleteBody)
	if err != nil {
		return err
	}
	defer release()
	fields, err := ParseFields(body)
	if len(body) > 0 && err != nil {
		return NotDecoded(w, err, "a DELETE takes no body")
	}
	for name := range fields {
		if err := checkSafeguard(r, name, fields.Text(name)); err != nil {
			return err
		}
	}
	_, err = fields.Resolve(w)
	return err
}

// checkSafeguards returns an error if a write tries to limit its effect with a parameter that is not in
// names. Such a parameter is never ignored, because a warning would arrive after the damage.
func checkSafeguards(r *http.Request, names []string) error {
	if !writes("", r) || KnownQuery(r.URL.RawQuery, names) {
		return nil
	}
	for name, values := range r.URL.Query() {
		if err := checkSafeguard(r, name, values[0]); err != nil && !slices.Contains(names, name) {
			return err
		}
	}
	return nil
}

func checkSafeguard(r *http.Request, name, value string) error {
	isPart := slices.Contains([]string{"topic", "topics", "partition", "partitions"}, foldName(name))
	if r.Method == http.MethodDelete && isPart && value != r.PathValue(name) {
		return invalidInput(fmt.Sprintf("a DELETE applies to the whole resource, and takes no %.40q", name))
	}
	return checkDryRun(name, value)
}

// checkDryRun returns an error if an unknown parameter or field asks for a dry run.
func checkDryRun(name, value string) error {
	if !slices.Contains([]string{"dryrun", "validateonly", "preview"}, foldName(name)) {
		return nil
	}
	if on, err := units.ParseBool(value); err == nil && !on {
		return nil
	}
	return invalidInput(fmt.Sprintf("this route has no dry run, and takes no %.40q", name))
}
