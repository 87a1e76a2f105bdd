package producehttp

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// readRecordHeaders turns HTTP headers into record headers, in this order: the W3C trace context,
// CloudEvents attributes, those in keepHeaders, Skein-Header and Skein-Header-NAME. HTTP does not
// preserve the case or order of names, so they are lowercased and sorted.
func (r *request) readRecordHeaders(h http.Header) error {
	for _, field := range h["Skein-Header"] {
		if err := r.addHeader(field); err != nil {
			return err
		}
	}
	const prefix = "Skein-Header-"
	for _, name := range namesWithPrefix(h, prefix) {
		for _, value := range h[name] {
			if err := r.insertHeader(len(r.headers), strings.ToLower(name[len(prefix):]), value); err != nil {
				return err
			}
		}
	}
	if r.kind == bodyBatches {
		return nil // stored as they are, and a tracing proxy must not make them fail
	}
	if parent := h.Get("Traceparent"); parent != "" && !hasHeader(r.headers, "traceparent") && len(r.headers)+2 <= recordjson.MaxHeaders {
		if err := errors.Join(r.deriveHeader("traceparent", parent), r.deriveHeader("tracestate", strings.Join(h["Tracestate"], ","))); err != nil {
			return err
		}
		r.traceHeaders = r.derivedHeaders
	}
	if err := r.readCloudEvent(h); err != nil {
		return err
	}
	return r.readKeptHeaders(h)
}

// keepHeadersParam lists the request headers that become record headers. The fast path discards
// headers, so it leaves a request with this parameter to net/http.
const keepHeadersParam = httpd.KeepHeadersParam

func (r *request) addKeepHeaders(list string) error {
	for name := range strings.SplitSeq(strings.ToLower(list), ",") {
		switch name = strings.TrimSpace(name); {
		case name == "", strings.ContainsFunc(name, func(c rune) bool { return c >= utf8.RuneSelf || c == '*' || !fieldNameBytes[c] }), len(r.keepHeaders) == recordjson.MaxHeaders:
			return core.Invalid("%s %.100q: must be up to %d header names, separated by commas", keepHeadersParam, list, recordjson.MaxHeaders)
		case name == "authorization", name == "proxy-authorization", name == "cookie":
			return core.Invalid("%s: %s holds credentials, which every reader of the topic would get", keepHeadersParam, name)
		}
		r.keepHeaders = append(r.keepHeaders, name)
	}
	return nil
}

// readKeptHeaders adds the headers in keepHeaders. They count as derived, because the sender of a
// webhook signs each retry anew.
func (r *request) readKeptHeaders(h http.Header) error {
	if r.keepHeaders != nil && (r.kind == bodyOpaque || r.kind == bodyEvent) {
		r.split = splitNone // a signature covers the exact bytes
	}
	for _, name := range r.keepHeaders {
		if hasHeader(r.headers, name) {
			continue
		}
		values := h.Values(name)
		if values == nil {
			r.warn(fmt.Sprintf("%s: the request has no header %.60q", keepHeadersParam, name))
		}
		for _, value := range values {
			if err := r.insertHeader(r.derivedHeaders, name, value); err != nil {
				return err
			}
			r.derivedHeaders++
		}
	}
	return nil
}

// isBinaryEvent reports whether a request is a CloudEvent with its attributes in HTTP headers.
func isBinaryEvent(h http.Header) bool { return len(h["Ce-Specversion"]) > 0 }

// readCloudEvent maps the HTTP binding of CloudEvents to the Kafka binding: ce-id becomes ce_id, the
// media type becomes content-type, and partitionkey is the default key.
func (r *request) readCloudEvent(h http.Header) error {
	const prefix = "Ce-"
	names := namesWithPrefix(h, prefix)
	for _, name := range names {
		value := h.Get(name)
		if decoded, err := url.PathUnescape(value); err == nil && utf8.ValidString(decoded) {
			value = decoded // not every SDK percent-encodes, so other values are kept as sent
		}
		if err := r.deriveHeader("ce_"+strings.ToLower(name[len(prefix):]), value); err != nil {
			return err
		}
		if name == "Ce-Partitionkey" && r.key == nil && value != "" {
			if err := r.setKey("ce-partitionkey", value); err != nil {
				return err
			}
		}
	}
	switch {
	case r.kind == bodyEvent, r.kind == bodyEvents:
		return r.deriveHeader("content-type", typeEvent)
	case len(names) > 0 && r.kind == bodyOpaque:
		r.split = splitNone // the data must keep matching its content type
		return r.deriveHeader("content-type", r.contentType)
	default:
		return nil
	}
}

func namesWithPrefix(h http.Header, prefix string) (names []string) {
	for name := range h {
		if strings.HasPrefix(name, prefix) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// addHeader parses one Skein-Header: name=value.
func (r *request) addHeader(field string) error {
	name, value, ok := strings.Cut(field, "=")
	if name = strings.TrimSpace(name); !ok || len(name) > core.MaxHeaderNameBytes {
		return core.Invalid("Skein-Header %.100q: must be name=value with a name of 1 to %d bytes", field, core.MaxHeaderNameBytes)
	}
	if _, rest, _ := strings.Cut(value, ", "); strings.Contains(rest, "=") {
		r.warn(fmt.Sprintf("Skein-Header %.60q is one record header; if your client joined several, send Skein-Header-NAME: value for each", field))
	}
	return r.insertHeader(len(r.headers), name, value)
}

// deriveHeader adds a header that the client did not ask for by name, unless it is empty or the
// client set it explicitly.
func (r *request) deriveHeader(name, value string) error {
	if value == "" || hasHeader(r.headers, name) {
		return nil
	}
	r.derivedHeaders++
	return r.insertHeader(r.derivedHeaders-1, name, value)
}

func (r *request) insertHeader(at int, name, value string) error {
	if err := recordjson.CheckHeaderName(name); err != nil {
		return err
	}
	if len(r.headers) == recordjson.MaxHeaders {
		return core.Invalid("request: more than %d record headers", recordjson.MaxHeaders)
	}
	r.headers = slices.Insert(r.headers, at, recordbatch.RecordHeader{Key: name, Value: []byte(value)})
	if err := checkDelayHeaders(r.headers[at : at+1]); err != nil {
		return core.Invalid("request: %w", err)
	}
	return nil
}
