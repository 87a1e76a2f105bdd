package search

import (
	"encoding/hex"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// Terms let a caller index many Matchers. A record can match only if it has all of the Matcher's
// terms. The converse does not hold, so the caller still calls Match. A key has the terms of a header
// without a name.

// Terms returns one term for Query.Key, and one for each of Query.Headers.
func (m *Matcher) Terms() (terms []string) {
	if m.query.Key != "" {
		terms = append(terms, KeyTerm(m.query.Key))
	}
	for _, text := range m.query.Headers {
		terms = append(terms, string(appendFolded(nil, text)))
	}
	return terms
}

// KeyTerm returns the term of a Query.Key.
func KeyTerm(key string) string { return string(appendFolded(nil, "="+key)) }

// RecordTerms lists the terms of records. It holds scratch space, and is not safe for concurrent use.
type RecordTerms struct {
	term []byte
	keys Matcher // unescapes them
}

// Each calls visit with each term of r, possibly more than once. A term is valid during its call.
func (t *RecordTerms) Each(r *recordbatch.Record, visit func(term []byte)) {
	t.EachOfKey(r.Key, visit)
	for _, h := range r.Headers {
		t.term = appendFolded(t.term[:0], h.Key)
		visit(t.term)
		t.visitValue(h.Key, h.Value, visit)
	}
}

// EachOfKey is Each for the terms that KeyTerm can return.
func (t *RecordTerms) EachOfKey(key []byte, visit func(term []byte)) {
	t.visitValue("", key, visit)
	if t.keys.unescape(key) {
		t.visitValue("", t.keys.unescaped, visit)
	}
}

func (t *RecordTerms) visitValue(name string, value []byte, visit func(term []byte)) {
	prefix := append(appendFolded(t.term[:0], name), '=')
	t.term = appendFolded(prefix, value)
	visit(t.term)
	if IsBinary(value) {
		t.term = hex.AppendEncode(prefix, value)
		visit(t.term)
	}
}

// appendFolded appends text in a form that is equal for all spellings that Match accepts: with either
// separator, with or without JSON's quotes and whitespace, and hexadecimal in either case.
func appendFolded[T string | []byte](b []byte, text T) []byte {
	for i := range len(text) {
		switch c := text[i]; c {
		case '"', ' ', '\t', '\r', '\n':
		case ':':
			b = append(b, '=')
		default:
			b = append(b, lowerASCII[c])
		}
	}
	return b
}
