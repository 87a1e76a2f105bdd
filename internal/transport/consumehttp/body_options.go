package consumehttp

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

// readBodyOptions adds the named fields of an optional JSON or form body to q.
func readBodyOptions(w http.ResponseWriter, r *http.Request, q url.Values, names ...string) error {
	if r.ContentLength == 0 {
		return nil
	}
	var fields httpd.Fields
	body, release, err := httpd.ReadBody(w, r, maxBodyBytes)
	if err == nil {
		defer release()
		fields, err = parseFields(body)
	}
	if err != nil {
		if err := httpd.NotDecoded(w, err, "the body is not a JSON object or a form"); err != nil {
			return err
		}
	}
	if fields, err = fields.Resolve(w, names...); err != nil {
		return err
	}
	for _, name := range names {
		setOption(w, q, name, fields.Text(name))
	}
	return nil
}

// parseFields parses a JSON object or, as curl -d commit=false sends it, a form.
func parseFields(body []byte) (httpd.Fields, error) {
	if text := bytes.TrimSpace(body); len(text) > 0 && (text[0] == '{' || !bytes.Contains(text, []byte("="))) {
		return httpd.ParseFields(text)
	}
	form, err := url.ParseQuery(string(bytes.TrimSpace(body)))
	if err != nil {
		return nil, err
	}
	fields := httpd.Fields{}
	for name := range form {
		fields[name], _ = json.Marshal(form.Get(name)) // a string always encodes
	}
	return fields, nil
}

// setOption adds a value from the body to q. The query takes precedence.
func setOption(w http.ResponseWriter, q url.Values, name, value string) {
	switch {
	case value == "":
	case !q.Has(name):
		q.Set(name, value)
	case q.Get(name) != value:
		httpd.Warn(w, fmt.Sprintf("body field %q was ignored because the query also sets it", name))
	}
}
