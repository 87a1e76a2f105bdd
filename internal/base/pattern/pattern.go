// Package pattern compiles the regular expressions with which clients select names, at a bounded cost.
package pattern

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

const (
	// MaxSize limits a regular expression in bytes, and also with its repetitions written out. The
	// time of a match grows with it.
	MaxSize = 16 << 10
	// maxUnicodeTerms limits the terms that can denote thousands of characters, each of which takes
	// milliseconds to parse. Most names are ASCII, so no pattern needs many.
	maxUnicodeTerms = 16
)

// unicodeTerm matches a Unicode class, a code point escape or a character outside ASCII.
var unicodeTerm = regexp.MustCompile(`\\[pP]|\\x\{|[^[:ascii:]]`)

// Compile compiles RE2 syntax, anchored at both ends.
func Compile(regex string) (*regexp.Regexp, error) {
	if len(regex) > MaxSize {
		return nil, fmt.Errorf("longer than %d bytes", MaxSize)
	}
	if len(unicodeTerm.FindAllStringIndex(regex, maxUnicodeTerms+1)) > maxUnicodeTerms {
		return nil, fmt.Errorf("more than %d Unicode classes or characters", maxUnicodeTerms)
	}
	parsed, err := syntax.Parse(regex, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if expandedSize(parsed) > MaxSize {
		return nil, fmt.Errorf("longer than %d bytes with its repetitions written out", MaxSize)
	}
	// parsed.String would close an open \Q, but it takes milliseconds for each negated class.
	if re, err := regexp.Compile(`\A(?:` + regex + `)\z`); err == nil {
		return re, nil
	}
	return regexp.Compile(`\A(?:` + regex + `\E)\z`)
}

func expandedSize(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}
	return size * max(1, re.Min, re.Max)
}
