package queuehttp

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// maxBodyBytes is enough for core.MaxReceipts receipts, or for core.MaxQueueTopics names.
const maxBodyBytes = 512 << 10

// These options may have several values. A JSON body has them as an array, under the plural name.
const (
	receiptOption = "receipt"
	ackOption     = "ack"
	topicOption   = "topic"
	idOption      = "id"
	letterOption  = "letter"
)

func isList(option string) bool {
	return option == receiptOption || option == ackOption || option == topicOption || option == idOption || option == letterOption
}

func isFlag(option string) bool {
	switch option {
	case "all", "byLocation", "closed", "count", "create", "dead", "dryRun", "force", "onlyThisQueue", "produce", "raw", "records", "retrying", "scheduled", "started":
		return true
	}
	return false
}

func mayBeEmpty(option string) bool {
	return option == "reason" || option == "location" || option == "trace"
}

// readOptions returns the options in the query and the body of a worker's request. It rejects any that
// is unknown, empty or ambiguous: an ack that ignored "delay" or "dead" would discard a failed record.
// It also rejects a malformed flag or duration, so flagOf and durationOf cannot fail.
func readOptions(w http.ResponseWriter, r *http.Request, names ...string) (url.Values, error) {
	options, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, core.Invalid("query: %w", err)
	}
	if r.ContentLength != 0 {
		body, release, err := httpd.ReadBody(w, r, maxBodyBytes)
		if err != nil {
			return nil, err
		}
		defer release()
		if err := addBody(options, bytes.TrimSpace(body)); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(options)) {
		switch values := options[name]; {
		case !slices.Contains(names, name):
			return nil, core.Invalid("parameter %.40q: this request takes only %s; nothing was changed", name, strings.Join(names, ", "))
		case !mayBeEmpty(name) && slices.Contains(values, ""):
			return nil, core.Invalid("%s: must not be empty", name)
		case !isList(name) && len(slices.Compact(values)) > 1:
			return nil, core.Invalid("%s: must have one value", name)
		case isFlag(name):
			if _, err := httpd.ParseBool(options, name, false); err != nil {
				return nil, err
			}
		case name == "delay", name == "lease":
			if err := httpd.RequireUnit(name, values[0]); err != nil {
				return nil, err
			}
			if _, err := httpd.ParseWait(values[0]); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
		case name == "wait": // a longer one is plausible only in milliseconds
			if n, err := strconv.Atoi(values[0]); err == nil && 0 < n && n < 1000 {
				httpd.Warn(w, fmt.Sprintf("%s=%d is in milliseconds; for seconds, write %ds", name, n, n))
			}
		}
	}
	return options, nil
}

// addBody adds the fields of a JSON object or a form. The content type does not tell them apart,
// because curl -d calls both a form.
func addBody(options url.Values, body []byte) error {
	if len(body) == 0 || body[0] != '{' && body[0] != '[' {
		form, err := url.ParseQuery(string(body))
		if err != nil || len(body) > 0 && !bytes.Contains(body, []byte("=")) {
			return core.Invalid("body: must be a JSON object or a form")
		}
		for name, values := range form {
			options[name] = append(options[name], values...)
		}
		return nil
	}
	if option, values, ok := splitReceipts(body); ok {
		options[option] = append(options[option], values...)
		return nil
	}
	return addFields(options, body)
}

// splitReceipts parses the body that workers send for almost every job: only a list of receipts, without
// spaces or escapes. For a hundred receipts, addFields would take a tenth of the request's CPU time.
func splitReceipts(body []byte) (option string, values []string, ok bool) {
	option = ackOption
	list, ok := bytes.CutPrefix(body, []byte(`{"acks":["`))
	if !ok {
		option = receiptOption
		list, ok = bytes.CutPrefix(body, []byte(`{"receipts":["`))
	}
	list, isClosed := bytes.CutSuffix(list, []byte(`"]}`))
	if !ok || !isClosed {
		return "", nil, false
	}
	values = strings.Split(string(list), `","`)
	return option, values, !slices.ContainsFunc(values, needsEscapes)
}

// needsEscapes reports whether s may differ from its text in a JSON string.
func needsEscapes(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return true
		}
	}
	return false
}

// addFields adds the fields of a JSON object.
func addFields(options url.Values, body []byte) error {
	var fields httpd.Fields
	if err := httpd.DecodeJSON(body, &fields); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) { // the order of the topics matters
		switch value := fields[name]; {
		case string(value) == "null": // generated clients send it for a field that is not set
		case name == "receipts", name == "acks", name == "topics", name == "ids", name == "letters":
			var values []string
			if json.Unmarshal(value, &values) != nil {
				return core.Invalid("%s: must be an array of strings", name)
			}
			option := strings.TrimSuffix(name, "s")
			options[option] = append(options[option], values...)
		default:
			options.Add(name, fields.Text(name))
		}
	}
	return nil
}

// durationOf returns nil for an option that is absent.
func durationOf(options url.Values, name string) *time.Duration {
	if !options.Has(name) {
		return nil
	}
	d, _ := httpd.ParseWait(options.Get(name))
	return &d
}

// flagOf returns an option for which isFlag holds, or fallback if it is absent.
func flagOf(options url.Values, name string, fallback bool) bool {
	if !isFlag(name) {
		panic("queuehttp: readOptions does not validate the flag " + name)
	}
	value, _ := httpd.ParseBool(options, name, fallback)
	return value
}
