package sigv4

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// Signature returns what the accounts need to verify r, which must have passed Check. bodyHash is the
// SHA-256 of the body as it was received, before any decoding.
func (a *Authorization) Signature(r *http.Request, bodyHash [sha256.Size]byte) *core.SignatureV4 {
	signature := &core.SignatureV4{AccessKeyID: a.AccessKeyID, Scope: a.scope, MAC: a.mac}
	prefix := algorithm + "\n" + r.Header.Get("X-Amz-Date") + "\n" + a.scope + "\n"
	for _, host := range hostSpellings(r.Host) {
		hash := sha256.Sum256(a.canonicalRequest(r, host, bodyHash))
		signature.StringsToSign = append(signature.StringsToSign, prefix+hex.EncodeToString(hash[:]))
	}
	return signature
}

// hostSpellings returns the values that a client may have signed for a Host header. A signer and its
// HTTP library can disagree on case and on default ports: botocore signs neither capitals nor ":443",
// whatever curl then sends for kombu. Behind a proxy that ends TLS, either port may be the default.
func hostSpellings(host string) []string {
	spellings := []string{host}
	add := func(spelling string) {
		if !slices.Contains(spellings, spelling) {
			spellings = append(spellings, spelling)
		}
	}
	lower := strings.ToLower(host)
	add(lower)
	switch port := (&url.URL{Host: host}).Port(); port {
	case "":
		add(lower + ":443")
		add(lower + ":80")
	case "80", "443":
		add(strings.TrimSuffix(lower, ":"+port))
	}
	return spellings
}

func (a *Authorization) canonicalRequest(r *http.Request, host string, bodyHash [sha256.Size]byte) []byte {
	b := make([]byte, 0, 512)
	for _, line := range []string{r.Method, canonicalPath(r.URL), canonicalQuery(r.URL)} {
		b = append(b, line...)
		b = append(b, '\n')
	}
	for _, name := range a.signedHeaders {
		values := []string{host}
		if name != "host" {
			values = headerValues(r, name)
		}
		b = appendHeader(b, name, values)
	}
	b = append(b, '\n')
	b = append(b, strings.Join(a.signedHeaders, ";")...)
	b = append(b, '\n')
	return hex.AppendEncode(b, bodyHash[:])
}

// headerValues also finds the headers that net/http moves to fields of the request.
func headerValues(r *http.Request, name string) []string {
	values := r.Header.Values(name)
	switch {
	case len(values) > 0:
		return values
	case name == "content-length" && r.ContentLength >= 0:
		return []string{strconv.FormatInt(r.ContentLength, 10)}
	case name == "transfer-encoding":
		return r.TransferEncoding
	}
	return nil
}

// appendHeader joins the values with commas, and reduces each run of blanks to one space.
func appendHeader(b []byte, name string, values []string) []byte {
	b = append(b, name...)
	b = append(b, ':')
	for i, value := range values {
		if i > 0 {
			b = append(b, ',')
		}
		words := strings.FieldsFunc(value, func(c rune) bool { return c == ' ' || c == '\t' })
		b = append(b, strings.Join(words, " ")...)
	}
	return append(b, '\n')
}

// canonicalPath normalizes the path, and escapes it a second time, as all services but S3 do.
func canonicalPath(u *url.URL) string {
	sent := u.EscapedPath()
	cleaned := path.Clean("/" + sent)
	if cleaned != "/" && strings.HasSuffix(sent, "/") {
		cleaned += "/"
	}
	return strings.ReplaceAll(escape(cleaned), "%2F", "/")
}

// canonicalQuery sorts the parameters by escaped name and value. It drops malformed ones, which is
// safe because the query protocol rejects them.
func canonicalQuery(u *url.URL) string {
	if u.RawQuery == "" {
		return ""
	}
	escaped := map[string][]string{}
	for name, values := range u.Query() {
		name = escape(name)
		for _, value := range values {
			escaped[name] = append(escaped[name], escape(value))
		}
	}
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(escaped)) {
		slices.Sort(escaped[name])
		for _, value := range escaped[name] {
			pairs = append(pairs, name+"="+value)
		}
	}
	return strings.Join(pairs, "&")
}

// escape percent-encodes all but the unreserved characters of RFC 3986.
func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
