package producehttp

import (
	"bytes"
	"strconv"
	"strings"
	"unsafe"

	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// verdict classifies the buffered input of a connection.
type verdict int

const (
	headMore  verdict = iota // incomplete
	headPlain                // the complete head of a plain produce request
	headOther                // anything else; goes to net/http
)

// fastHead is the head of a plain produce request. All slices alias the bytes it was parsed from.
type fastHead struct {
	size          int // bytes of the head, with the empty line
	host          []byte
	topic         []byte
	query         []byte
	length        int64 // of the body, > 0
	contentType   []byte
	accept        []byte
	key           []byte // Idempotency-Key
	headers       [][]byte
	authorization []byte
	clusterID     []byte // Skein-Cluster-Id
	placedWith    []byte
	timeout       []byte // httpd.TimeoutHeader
	close         bool   // the client wants the connection closed
}

const (
	fastMethod = "POST /v1/topic/"
	fastPath   = "/messages"
	fastProto  = " HTTP/1.1"
)

// parseHead classifies the front of b. It accepts only requests that net/http would parse
// identically: an HTTP/1.1 POST to a produce path with a valid topic name, one Host, one
// Content-Length from 1 to limit, and no header that changes the body framing or connection
// handling. Requests from browsers, with query aliases, mistaken names or derived record headers also
// go to net/http.
func (h *fastHead) parseHead(b []byte, limit int64) verdict {
	*h = fastHead{headers: h.headers[:0]}
	if n := min(len(b), len(fastMethod)); string(b[:n]) != fastMethod[:n] {
		return headOther
	}
	line, rest, v := headLine(b)
	if v != headPlain {
		return v
	}
	if !h.requestLine(line) {
		return headOther
	}
	hosts := 0
	h.length = -1
	for {
		if line, rest, v = headLine(rest); v != headPlain {
			return v
		}
		if len(line) == 0 {
			break
		}
		if !h.field(line, &hosts) {
			return headOther
		}
	}
	if hosts != 1 || h.length <= 0 || h.length > limit {
		return headOther
	}
	h.size = len(b) - len(rest)
	return headPlain
}

// headLine splits b after its first line, which ends with CR LF.
func headLine(b []byte) (line, rest []byte, v verdict) {
	i := bytes.IndexByte(b, '\n')
	switch {
	case i < 0:
		return nil, nil, headMore
	case i == 0 || b[i-1] != '\r':
		return nil, nil, headOther
	}
	return b[:i-1], b[i+1:], headPlain
}

// requestLine parses the first line, which starts with fastMethod.
func (h *fastHead) requestLine(line []byte) bool {
	target, ok := bytes.CutSuffix(line[len(fastMethod):], []byte(fastProto))
	if !ok {
		return false
	}
	for _, c := range target {
		if c <= ' ' || c >= 0x7f {
			return false
		}
	}
	path, query, _ := bytes.Cut(target, []byte{'?'})
	h.query = query
	h.topic, ok = bytes.CutSuffix(path, []byte(fastPath))
	return ok && !bytes.Contains(query, []byte(keepHeadersParam)) && topology.CheckTopicName(view(h.topic), false) == nil && httpd.KnownQuery(view(query), queryParameters)
}

// field parses one header field. It returns false if the field requires net/http.
func (h *fastHead) field(line []byte, hosts *int) bool {
	i := bytes.IndexByte(line, ':')
	if i <= 0 {
		return false
	}
	name, value := line[:i], bytes.Trim(line[i+1:], " \t")
	for _, c := range name {
		if !fieldNameBytes[c] {
			return false
		}
	}
	for _, c := range value {
		if c < ' ' && c != '\t' || c == 0x7f {
			return false
		}
	}
	if hasPrefix(name, "ce-") || hasPrefix(name, "skein-header-") {
		return false
	}
	switch len(name) {
	case len("Host"):
		if equalFold(name, "host") {
			*hosts++
			h.host = value
			return plainHost(value)
		}
	case len("Accept"):
		if equalFold(name, "accept") {
			return setOnce(&h.accept, value)
		}
		if equalFold(name, "expect") || equalFold(name, "origin") {
			return false
		}
	case len("Traceparent"):
		if equalFold(name, "placed-with") {
			return setOnce(&h.placedWith, value)
		}
		if equalFold(name, "traceparent") {
			return false
		}
	case len("Upgrade"):
		if equalFold(name, "upgrade") || equalFold(name, "trailer") {
			return false
		}
	case len("Connection"):
		if equalFold(name, "connection") {
			h.close = h.close || equalFold(value, "close")
			return equalFold(value, "close") || equalFold(value, "keep-alive")
		}
	case len("Content-Type"):
		if equalFold(name, "content-type") {
			return setOnce(&h.contentType, value) && !hasPrefix(value, "application/cloudevents")
		}
		if equalFold(name, "skein-header") {
			h.headers = append(h.headers, value)
			return len(h.headers) <= recordjson.MaxHeaders
		}
	case len("Authorization"):
		if equalFold(name, "authorization") {
			return len(value) > 0 && setOnce(&h.authorization, value)
		}
	case len("Content-Length"):
		if equalFold(name, "content-length") {
			return h.contentLength(value)
		}
		if equalFold(name, "client-timeout") {
			return setOnce(&h.timeout, value)
		}
		if equalFold(name, "sec-fetch-site") {
			return false
		}
	case len("Idempotency-Key"):
		if equalFold(name, "idempotency-key") {
			return len(value) > 0 && setOnce(&h.key, value)
		}
	case len("Content-Encoding"):
		if equalFold(name, "skein-cluster-id") {
			return len(value) > 0 && setOnce(&h.clusterID, value)
		}
		if equalFold(name, "content-encoding") || equalFold(name, "proxy-connection") {
			return false
		}
	case len("Transfer-Encoding"):
		if equalFold(name, "transfer-encoding") {
			return false
		}
	}
	return !httpd.IsMistakenHeader(view(name), requestHeaders, queryParameters)
}

// setOnce sets a field, and returns false if it is repeated.
func setOnce(dst *[]byte, value []byte) bool {
	if *dst != nil {
		return false
	}
	*dst = value
	return true
}

func (h *fastHead) contentLength(value []byte) bool {
	n, err := strconv.ParseUint(view(value), 10, 63)
	if h.length >= 0 || err != nil || len(value) > 15 {
		return false
	}
	h.length = int64(n)
	return true
}

// equalFold reports whether b equals the ASCII word, ignoring case. Text with another letter that folds
// to ASCII has too many bytes.
func equalFold(b []byte, word string) bool {
	return len(b) == len(word) && strings.EqualFold(view(b), word)
}

// hasPrefix reports whether b begins with the lower-case prefix, in any case.
func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && equalFold(b[:len(prefix)], prefix)
}

// plainHost reports whether b has only characters that are certainly valid in a host.
func plainHost(b []byte) bool {
	for _, c := range b {
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '-' && c != ':' && c != '_' && c != '[' && c != ']' {
			return false
		}
	}
	return len(b) > 0
}

// fieldNameBytes is the set of token characters (RFC 9110).
var fieldNameBytes = func() (set [256]bool) {
	for c := range set {
		set[c] = c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
	}
	for _, c := range []byte("!#$%&'*+-.^_`|~") {
		set[c] = true
	}
	return set
}()

// view returns b as a string without copying. The string must not outlive b.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
