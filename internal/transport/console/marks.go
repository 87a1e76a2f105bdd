package console

import (
	"fmt"
	"html/template"
	"strings"
	"unicode"

	"github.com/skeinmq/skein/internal/core/search"
)

// markInvisible returns text with a label on each character that a reader would miss, so that different
// keys never look the same. The style sheet keeps the labels out of a copy, which thus has the exact text.
func markInvisible(text string) template.HTML {
	var out strings.Builder
	runes := []rune(text)
	for i, r := range runes {
		escaped := template.HTMLEscapeString(string(r))
		if label := labelOf(runes, i); label != "" {
			fmt.Fprintf(&out, `<bdi class="invisible"><mark>%s</mark>%s</bdi>`, label, escaped)
		} else {
			out.WriteString(escaped)
		}
	}
	return template.HTML(out.String())
}

// labelOf returns "" for a character that is visible, which includes a single space between others.
func labelOf(runes []rune, i int) string {
	r := runes[i]
	isInside := i > 0 && i < len(runes)-1
	switch {
	case r == ' ' && isInside && runes[i-1] != ' ':
		return ""
	case r == ' ':
		return "space"
	case unicode.IsSpace(r), search.IsInvisible(r):
		return fmt.Sprintf("%U", r)
	}
	return ""
}
