package search

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// Chats, tickets and word processors change the text that passes through them. A record may also
// really have such characters, so a cleaned text never replaces the given one: both are readings of it.

var (
	straighten = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "‘", "'", "’", "'", "‚", "'", "‐", "-", "‑", "-", "–", "-", "−", "-")
	// looseHeader splits a header at its first separator, and ignores the comma after a copied line of JSON.
	looseHeader  = regexp.MustCompile(`^(.+?)\s*(?::|==?)\s*(".*"|.*?),?$`)
	spacedHeader = regexp.MustCompile(`^(\S+)\s+(.+)$`)
)

// IsInvisible reports whether r takes no space on a screen.
func IsInvisible(r rune) bool {
	return unicode.In(r, unicode.Cf, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
}

// Clean returns text as it was probably typed: without invisible characters and surrounding whitespace,
// and with plain spaces, quotation marks and hyphens.
func Clean(text string) string {
	visible := strings.Map(func(r rune) rune {
		switch {
		case IsInvisible(r):
			return -1
		case unicode.Is(unicode.Z, r):
			return ' '
		}
		return r
	}, text)
	return strings.TrimSpace(straighten.Replace(norm.NFC.String(visible)))
}

// unquote removes one pair of quotation marks or backticks.
func unquote(text string) string {
	last := len(text) - 1
	isQuoted := last > 0 && text[0] == text[last] && strings.ContainsAny(text[:1], "\"'`")
	if isQuoted {
		return text[1:last]
	}
	return text
}

// trimInvisible keeps the characters within a text, where Clean might change one that the record has.
func trimInvisible(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || IsInvisible(r) })
}

// Readings returns the distinct texts that a person may mean by a piece of text, starting with that text.
// Straight double quotes stay, because they select a whole JSON string.
func Readings(text string) []string {
	trimmed, cleaned := trimInvisible(text), Clean(text)
	if strings.HasPrefix(trimmed, `"`) {
		return distinct(text, trimmed, cleaned)
	}
	return distinct(text, trimmed, cleaned, unquote(cleaned))
}

func keyReadings(text string) []string {
	cleaned := Clean(text)
	return distinct(text, trimInvisible(text), cleaned, unquote(cleaned))
}

func headerReadings(text string) []string {
	all := keyReadings(text)
	parts := looseHeader.FindStringSubmatch(Clean(text))
	if parts == nil {
		parts = spacedHeader.FindStringSubmatch(Clean(text))
	}
	if parts == nil {
		return all
	}
	name, value := unquote(parts[1]), unquote(parts[2])
	for _, separator := range headerSeparators {
		if slices.Contains(all, name+separator+value) {
			return all
		}
	}
	return append(all, name+": "+value)
}

// distinct drops the repeated texts, and the empty ones, which would set no condition.
func distinct(texts ...string) (kept []string) {
	for _, text := range texts {
		if text != "" && !slices.Contains(kept, text) {
			kept = append(kept, text)
		}
	}
	return kept
}
