package sqs

import (
	"cmp"
	"net/http"
	"reflect"
	"strings"
)

// The query protocol is a second encoding of the same operations. A request is a form (query_decode.go),
// and a response is XML (query_encode.go). Both take their names from the structs of the JSON protocol.

const (
	formContentType = "application/x-www-form-urlencoded"
	xmlContentType  = "text/xml; charset=utf-8"
)

// isQueryRequest does not read a form, because no native route has the path of an SQS request.
func isQueryRequest(r *http.Request) bool {
	if r.Header.Get(targetHeader) != "" {
		return false
	}
	hasAction := r.URL.RawQuery != "" && r.URL.Query().Has("Action")
	switch r.Method {
	case http.MethodPost:
		return hasAction || strings.HasPrefix(r.Header.Get("Content-Type"), formContentType)
	case http.MethodGet:
		return hasAction
	}
	return false
}

// isBrowserGet reports whether a web page may have caused r. Any operation can be a GET, and an image's
// request need not name its origin.
func isBrowserGet(r *http.Request) bool {
	if r.Method != http.MethodGet {
		return false
	}
	hasBrowserAgent := strings.HasPrefix(r.UserAgent(), "Mozilla/") && r.UserAgent() != celeryPoller
	namesPage := r.Header.Get("Origin") != "" || r.Referer() != "" || r.Header.Get("Sec-Fetch-Site") != ""
	return hasBrowserAgent || namesPage
}

// memberName returns the name of a field in the JSON protocol.
func memberName(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return cmp.Or(name, field.Name)
}

// elementName returns the name that each element of a list or a map has in the query protocol.
func elementName(operation, member string) string {
	switch member {
	case "Entries":
		return operation + "RequestEntry"
	case "Successful", "Results":
		return operation + "ResultEntry"
	case "Failed":
		return "BatchResultErrorEntry"
	}
	singular := strings.TrimSuffix(member, "s")
	return strings.ToUpper(singular[:1]) + singular[1:]
}
