package units

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The canonical names of the two ends of a log.
const (
	Earliest = "earliest"
	Latest   = "latest"
)

// synonyms maps alternative spellings, folded, to canonical ones.
var synonyms = map[string]string{
	"startfromearliest": Earliest, "beginning": Earliest, "start": Earliest, "oldest": Earliest,
	"startfromlatest": Latest, "end": Latest, "newest": Latest,
	"warning": "warn",
}

var separators = strings.NewReplacer("-", "", "_", "")

func fold(s string) string { return separators.Replace(strings.ToLower(strings.TrimSpace(s))) }

// ParseEnum returns the element of allowed that s names, ignoring case, hyphens and underscores. It
// also accepts the synonyms of Earliest (startFromEarliest, beginning, start, oldest), Latest
// (startFromLatest, end, newest) and "warn" (warning).
func ParseEnum[T ~string](s string, allowed ...T) (T, error) {
	folded := fold(s)
	names := make([]string, len(allowed))
	for i, word := range allowed {
		if fold(string(word)) == folded {
			return word, nil
		}
		names[i] = string(word)
	}
	if canonical, ok := synonyms[folded]; ok {
		if word, err := ParseEnum(canonical, allowed...); err == nil {
			return word, nil
		}
	}
	return "", fmt.Errorf("invalid value %.100q: must be one of %s", s, strings.Join(names, ", "))
}

// EnumWords returns what ParseEnum accepts, in lower case and without hyphens and underscores.
func EnumWords(allowed []string) (words []string) {
	for _, word := range allowed {
		words = append(words, fold(word))
	}
	for _, synonym := range slices.Sorted(maps.Keys(synonyms)) {
		if slices.Contains(words, synonyms[synonym]) {
			words = append(words, synonym)
		}
	}
	return words
}

var (
	trueWords      = []string{"true", "t", "1", "yes", "on"}
	falseWords     = []string{"false", "f", "0", "no", "off"}
	unlimitedWords = []string{"-1", "none", "unlimited", "infinite", "forever"}
)

// BoolWords returns what ParseBool accepts, in lower case.
func BoolWords() []string { return slices.Concat(trueWords, falseWords) }

// UnlimitedWords returns what IsUnlimited accepts, in lower case.
func UnlimitedWords() []string { return slices.Clone(unlimitedWords) }

func isOneOf(s string, words []string) bool {
	return slices.Contains(words, strings.ToLower(strings.TrimSpace(s)))
}

// ParseBool parses true/false, t/f, 1/0, yes/no and on/off, ignoring case.
func ParseBool(s string) (bool, error) {
	if on := isOneOf(s, trueWords); on || isOneOf(s, falseWords) {
		return on, nil
	}
	return false, fmt.Errorf("invalid value %.100q: must be true or false", s)
}

// IsUnlimited reports whether s turns a size or age limit off: -1, none, unlimited, infinite or
// forever, ignoring case.
func IsUnlimited(s string) bool { return isOneOf(s, unlimitedWords) }
