package producehttp

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core/recordjson"
)

// Warnings about a body that looks like a batch, but is stored as one record.
const (
	warningArray     = "the JSON array is one record; add split=array for one record per element, or split=none to silence this warning"
	warningArrays    = "each JSON array is one record; send one array with split=array, or its elements with split=json"
	warningLines     = "the body has several lines but is one record; add split=lines for one record per line, or split=none to silence this warning"
	warningJoined    = "several JSON values are one record; add split=json for one record per value, or split=none to silence this warning"
	warningEnvelope  = `the object with "records" is one record; send it as ` + typeRecords + " or " + hintProxyTypes + ", or add split=none to silence this warning"
	warningMultipart = "the multipart body is one record, including its MIME boundaries; use curl --data-binary @FILE instead of -F, or split=none to silence this warning"

	hintDataBinary = " (curl -d @FILE removes line breaks: use --data-binary @FILE)"
	hintProxyTypes = typeProxyJSON + " (" + typeProxyBinary + " if its values are base64)"
)

// warnOperator is warn for a request that stores something else than its sender probably meant.
// Log shippers show no response headers, so the first such warning also goes to Config.Warnings.
func (r *request) warnOperator(text string) {
	r.warn(text)
	if r.operatorWarning == "" {
		r.operatorWarning = text
	}
}

// checkOpaqueType warns about a media type that the client probably expects the broker to parse.
func (r *request) checkOpaqueType() {
	switch {
	case strings.HasPrefix(r.media, "multipart/"):
		r.warnOperator(warningMultipart)
	case strings.HasPrefix(r.media, "application/vnd.skein"), strings.HasPrefix(r.media, "application/vnd.polar."):
		r.warnOperator(fmt.Sprintf("unknown Content-Type %.60q, so the body is one record; did you mean %s?", r.media, typeRecords))
	case strings.HasPrefix(r.media, "application/vnd.kafka."):
		r.warnOperator(fmt.Sprintf("the body of Content-Type %.60q is one record; send a REST Proxy request as %s", r.media, hintProxyTypes))
	}
}

// checkSingle warns if b, the text of a single record, looks like a batch. JSON counts under any media
// type, because shippers differ in how they label it.
func (r *request) checkSingle(b []byte) {
	switch {
	case r.mayHoldLines() && isMultiline(b) && r.isText() && recordjson.Check(b) != nil:
		r.warnOperator(linesOrJoined(b))
	case isBatchArray(b):
		r.warnOperator(warningArray)
	case recordjson.HasJoinedObjects(b):
		if r.media == typeForm {
			r.warnOperator(warningJoined + hintDataBinary)
		} else {
			r.warnOperator(warningJoined)
		}
	case isEnvelope(b):
		r.warnOperator(warningEnvelope)
	}
}

// checkSplit warns if a body that was meant to be split holds a batch in another format.
func (r *request) checkSplit() {
	b := r.body
	splitsLines := r.kind == bodyLines || r.kind == bodyTextLines
	switch {
	case !splitsLines && r.kind != bodyValues:
	case isBatchArray(b) && recordjson.Check(b) == nil:
		if isMultiline(b) && splitsLines {
			r.warnOperator("the JSON array is split into its lines; use split=array for one record per element")
		} else {
			r.warnOperator(warningArray)
		}
	case r.kind == bodyValues && startsWith(b, "[", "{"):
		r.warnOperator(warningArrays)
	case isEnvelope(b) && r.kind == bodyValues, isEnvelope(b) && recordjson.Check(b) == nil:
		r.warnOperator(warningEnvelope)
	case r.split == splitLines && !isMultiline(b) && recordjson.HasJoinedObjects(b):
		r.warnOperator(warningJoined)
	}
}

// mayHoldLines reports whether several lines under the request's media type are probably several records.
func (r *request) mayHoldLines() bool {
	switch r.media {
	case "", typeForm, "text/plain", "text/csv", "text/tab-separated-values", "text/x-log", "application/logplex-1":
		return true
	default:
		return r.isLabeledJSON()
	}
}

// isText reports whether the body is text. Logs often have a few bytes that are not UTF-8, so a text
// label counts unless the body has a NUL.
func (r *request) isText() bool {
	isLabeled := strings.HasPrefix(r.media, "text/") && bytes.IndexByte(r.body, 0) < 0
	return isLabeled || utf8.Valid(r.body)
}

func (r *request) isLabeledJSON() bool {
	return r.media == typeJSON || strings.HasSuffix(r.media, "+json")
}

// linesOrJoined returns the warning for text with several lines. Splitting those would break JSON
// objects that span lines or share them.
func linesOrJoined(b []byte) string {
	line, _ := nextLine(bytes.TrimSpace(b))
	if recordjson.Check(line) != nil && recordjson.HasJoinedObjects(b) {
		return warningJoined
	}
	return warningLines
}

func isMultiline(b []byte) bool { return bytes.IndexByte(bytes.TrimSpace(b), '\n') >= 0 }

// isBatchArray reports whether b begins like an array of events or of log lines.
func isBatchArray(b []byte) bool {
	isStrings := startsWith(b, "[", `"`) && recordjson.Check(b) == nil
	return isStrings || startsWith(b, "[", "{")
}

// isEnvelope reports whether b begins like a REST Proxy request, whose schemas may come first.
func isEnvelope(b []byte) bool {
	if startsWith(b, "{", `"value_schema`) || startsWith(b, "{", `"key_schema`) {
		return bytes.Contains(b, []byte(`"records"`))
	}
	return startsWith(b, "{", `"records"`, ":", "[", "{")
}

// startsWith reports whether b begins with the given tokens, each after any white space.
func startsWith(b []byte, tokens ...string) bool {
	for _, token := range tokens {
		b = bytes.TrimLeft(b, " \t\r\n")
		if len(b) < len(token) || string(b[:len(token)]) != token {
			return false
		}
		b = b[len(token):]
	}
	return true
}
