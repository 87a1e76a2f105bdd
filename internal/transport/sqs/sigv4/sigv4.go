// Package sigv4 reads AWS Signature Version 4 from an SQS request. It never sees a secret: it builds
// a core.SignatureV4, which the accounts verify.
//
// A server calls Parse, checks the access key, calls Check, reads the body, and then calls Signature.
// Errors never quote the Authorization header, which may hold a secret by mistake.
package sigv4

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	algorithm  = "AWS4-HMAC-SHA256"
	service    = "sqs"
	terminator = "aws4_request"

	timeLayout = "20060102T150405Z"
	dateLayout = "20060102"

	maxSkew          = 15 * time.Minute
	maxHeaderBytes   = 4096
	maxSignedHeaders = 64
	maxRegionBytes   = 64
)

// requiredHeaders bind a signature to one endpoint, time and operation. The query protocol names its
// operation in the query or the body, which are always signed.
func requiredHeaders(r *http.Request) []string {
	if r.Header.Get("X-Amz-Target") == "" {
		return []string{"host", "x-amz-date"}
	}
	return []string{"host", "x-amz-date", "x-amz-target"}
}

// ErrUnsigned means that a request has no Authorization header.
var ErrUnsigned = errors.New("the request is not signed")

// Error is a fault in a signature that can be found without the secret. It matches
// topology.ErrUnauthenticated.
type Error struct {
	Code    string // IncompleteSignature or SignatureDoesNotMatch, as in SQS
	Message string
}

func (e *Error) Error() string { return e.Message }
func (e *Error) Unwrap() error { return topology.ErrUnauthenticated }

func incomplete(format string, args ...any) error {
	return &Error{Code: "IncompleteSignature", Message: fmt.Sprintf(format, args...)}
}

func mismatch(format string, args ...any) error {
	return &Error{Code: "SignatureDoesNotMatch", Message: fmt.Sprintf(format, args...)}
}

// Authorization is a parsed Authorization header.
type Authorization struct {
	AccessKeyID string

	scope                 string // DATE/REGION/SERVICE/aws4_request
	date, region, service string
	signedHeaders         []string
	mac                   []byte
}

// Parse reads the Authorization header of r. It fails with ErrUnsigned or an *Error.
func Parse(r *http.Request) (*Authorization, error) {
	if r.URL.RawQuery != "" && r.URL.Query().Has("X-Amz-Signature") {
		return nil, incomplete("presigned URLs are not supported; sign the request in the Authorization header")
	}
	headers := r.Header["Authorization"]
	switch {
	case len(headers) == 0:
		return nil, ErrUnsigned
	case len(headers) > 1:
		return nil, incomplete("the request has several Authorization headers")
	case len(headers[0]) > maxHeaderBytes:
		return nil, incomplete("the Authorization header has more than %d bytes", maxHeaderBytes)
	}
	parameters, ok := strings.CutPrefix(headers[0], algorithm+" ")
	if !ok {
		return nil, incomplete("the Authorization header must use %s, with a key from 'broker tokens create USER --sqs'", algorithm)
	}
	return parseParameters(parameters)
}

func parseParameters(parameters string) (*Authorization, error) {
	var credential, signedHeaders, signature string
	for parameter := range strings.SplitSeq(parameters, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(parameter), "=")
		switch {
		case name == "Credential" && credential == "":
			credential = value
		case name == "SignedHeaders" && signedHeaders == "":
			signedHeaders = value
		case name == "Signature" && signature == "":
			signature = value
		default:
			return nil, incomplete("the Authorization header must have only Credential, SignedHeaders and Signature, once each")
		}
	}

	parts := strings.Split(credential, "/")
	if len(parts) != 5 || parts[4] != terminator {
		return nil, incomplete("the Authorization header needs Credential=KEY/DATE/REGION/%s/%s", service, terminator)
	}
	a := &Authorization{AccessKeyID: parts[0], date: parts[1], region: parts[2], service: parts[3]}
	_, a.scope, _ = strings.Cut(credential, "/")

	a.signedHeaders = strings.Split(signedHeaders, ";")
	if signedHeaders == "" || len(a.signedHeaders) > maxSignedHeaders {
		return nil, incomplete("the Authorization header needs SignedHeaders with 1 to %d names", maxSignedHeaders)
	}
	for i, name := range a.signedHeaders {
		// Repeating a large header would multiply the bytes to hash, so case must not hide a repeat.
		if name != strings.ToLower(name) || slices.Contains(a.signedHeaders[:i], name) {
			return nil, incomplete("the names in SignedHeaders must be distinct and in lower case")
		}
	}

	mac, err := hex.DecodeString(signature)
	if err != nil || len(mac) != sha256.Size {
		return nil, incomplete("the Authorization header needs a Signature of 64 hexadecimal digits")
	}
	a.mac = mac
	return a, nil
}

// Service returns the service for which the client signed.
func (a *Authorization) Service() string { return a.service }

// Region returns the region for which the client signed, or "" if it could not be part of an ARN.
func (a *Authorization) Region() string {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	if len(a.region) > maxRegionBytes || strings.Trim(a.region, allowed) != "" {
		return ""
	}
	return a.region
}

// Check applies the rules that need neither the secret nor the body. It fails with an *Error.
func (a *Authorization) Check(r *http.Request, now time.Time) error {
	for _, name := range requiredHeaders(r) {
		if !slices.Contains(a.signedHeaders, name) {
			return incomplete("SignedHeaders must include %s", name)
		}
	}
	// The signature is always verified against the body's hash. This only names the cause.
	if claimed := r.Header.Get("X-Amz-Content-Sha256"); claimed != "" && len(claimed) != 2*sha256.Size {
		return incomplete("unsigned and streaming payloads are not supported; X-Amz-Content-Sha256 must be the hash of the body")
	}
	stamp := r.Header.Get("X-Amz-Date")
	signed, err := time.Parse(timeLayout, stamp)
	if err != nil {
		return incomplete("X-Amz-Date must have the form YYYYMMDDTHHMMSSZ")
	}
	for _, name := range a.signedHeaders {
		if name != "host" && len(headerValues(r, name)) == 0 {
			return mismatch("the signed header %.64q is missing; a proxy may have removed it", name)
		}
	}
	if a.service != service {
		return mismatch("Credential should be scoped to correct service: '%s'.", service)
	}
	if a.date != signed.Format(dateLayout) {
		return mismatch("the date in Credential differs from that of X-Amz-Date")
	}
	return checkSkew(signed, now.UTC())
}

// checkSkew uses Amazon's code and wording. SDKs recognize them, take the broker's time from the Date
// header or the message, and retry.
func checkSkew(signed, now time.Time) error {
	earliest := now.Add(-maxSkew)
	latest := now.Add(maxSkew)
	switch {
	case signed.Before(earliest):
		return mismatch("Signature expired: %s is now earlier than %s (%s - %.0f min.)",
			signed.Format(timeLayout), earliest.Format(timeLayout), now.Format(timeLayout), maxSkew.Minutes())
	case signed.After(latest):
		return mismatch("Signature not yet current: %s is still later than %s (%s + %.0f min.)",
			signed.Format(timeLayout), latest.Format(timeLayout), now.Format(timeLayout), maxSkew.Minutes())
	}
	return nil
}
