package notify

import (
	"encoding/json"
	"fmt"
	"html"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Any client of a monitored cluster can choose a group name, and Burrow's templates insert names
// into JSON, URLs and mail headers unescaped. Names stay text as follows:
//
//  1. Template data holds them as [untrusted].
//  2. Printing one replaces each ASCII character c that could be syntax with the private-use rune
//     markBase+c. These marks survive variables, printf and nested templates.
//  3. Functions that compare or encode a string remove the marks first, so a template that already
//     calls urlquery or jsonencoder does not escape twice.
//  4. The sender replaces the remaining marks with the escapes of its format.
//
// Escaping every action, as html/template does, would also escape syntax that the operator wrote,
// such as a base URL in .Extras or the slash in printf "%s/%s".
const markBase = 0x10FF00

// untrusted is a string that must not be interpreted as syntax.
type untrusted string

// Format implements fmt.Formatter.
func (u untrusted) Format(f fmt.State, verb rune) {
	marked(strings.Map(func(r rune) rune {
		if r >= utf8.RuneSelf || unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-._~", r) {
			return r
		}
		return markBase + r
	}, string(u))).Format(f, verb)
}

// marked is template output that may contain marks.
type marked string

// Format implements fmt.Formatter. Verbs that encode, such as %q, see the original characters.
func (m marked) Format(f fmt.State, verb rune) {
	s := string(m)
	if verb != 's' && (verb != 'v' || f.Flag('#')) {
		s = m.plain()
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), s)
}

// resolve replaces each mark with escape(c), where c is the original character.
func (m marked) resolve(escape func(c rune) string) string {
	var out strings.Builder
	copied := 0
	for i, r := range m {
		if c := r - markBase; c >= 0 && c < utf8.RuneSelf {
			out.WriteString(string(m[copied:i]))
			out.WriteString(escape(c))
			copied = i + utf8.RuneLen(r)
		}
	}
	return out.String() + string(m[copied:])
}

func (m marked) plain() string { return m.resolve(func(c rune) string { return string(c) }) }

// header returns m as a single line.
func (m marked) header() string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, m.plain())
}

// url percent-encodes marks, and bytes that are never valid in a URL. net/url would leave those in
// a query, and would re-encode a path that has them, turning %2F back into a slash.
func (m marked) url() string {
	var out []byte
	for _, c := range []byte(strings.TrimSpace(m.resolve(percentEncode))) {
		if c >= utf8.RuneSelf || strings.ContainsRune(" \"<>\\^`{|}", rune(c)) {
			out = append(out, percentEncode(rune(c))...)
		} else {
			out = append(out, c)
		}
	}
	return string(out)
}

func percentEncode(c rune) string { return fmt.Sprintf("%%%02X", c) }

// body escapes marks for a request or mail body. JSON is recognized by its content, because
// webhooks are labelled application/json by default even if the template produces plain text.
func (m marked) body(contentType string) string {
	asJSON := m.resolve(func(c rune) string {
		quoted, _ := json.Marshal(string(c)) // a string always encodes
		return string(quoted[1 : len(quoted)-1])
	})
	switch contentType = strings.ToLower(contentType); {
	case strings.Contains(contentType, "html"), strings.Contains(contentType, "xml"):
		return m.resolve(func(c rune) string { return html.EscapeString(string(c)) })
	case strings.HasPrefix(strings.TrimSpace(string(m)), "{"), json.Valid([]byte(m)):
		return asJSON
	case strings.Contains(contentType, "x-www-form-urlencoded"):
		return m.resolve(percentEncode)
	}
	return m.plain()
}

// escapeHTML is the template function html. Characters that HTML leaves alone stay marked, because
// the result may still be part of a header or a JSON string.
func escapeHTML(args ...any) string {
	return html.EscapeString(marked(fmt.Sprint(args...)).resolve(func(c rune) string {
		if strings.ContainsRune(`<>&'"`, c) {
			return string(c)
		}
		return string(markBase + c)
	}))
}
