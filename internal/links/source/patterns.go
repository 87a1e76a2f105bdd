package source

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Patterns selects names. An item is a name, a pattern with * and ?, or a /regular expression/. With
// a leading !, it excludes the names that it matches.
type Patterns []pattern

type pattern struct {
	text    string
	re      *regexp.Regexp
	exclude bool
}

var everything = pattern{text: "*", re: regexp.MustCompile("")}

var wildcards = strings.NewReplacer(`\*`, ".*", `\?`, ".")

func parsePatterns(items []string) (all Patterns, _ error) {
	for _, item := range items {
		text, exclude := strings.CutPrefix(strings.TrimSpace(item), "!")
		expr := wildcards.Replace(regexp.QuoteMeta(text))
		switch {
		case text == "":
			return nil, fmt.Errorf(`an item is empty; put one that starts with ! in quotes, as in "!test-*"`)
		case len(text) > 2 && text[0] == '/' && text[len(text)-1] == '/':
			expr = text[1 : len(text)-1]
		case strings.HasPrefix(text, ".*") || strings.Contains(text, "-.*") || strings.ContainsAny(text, `^$|\[(`):
			return nil, fmt.Errorf("%.100q looks like a regular expression; write it as /%.100s/, or use * as a wildcard", text, text)
		}
		re, err := regexp.Compile("^(?:" + expr + ")$")
		if err != nil {
			return nil, err
		}
		all = append(all, pattern{text, re, exclude})
	}
	return all, nil
}

// Match reports whether some item selects name and none excludes it.
func (ps Patterns) Match(name string) (selected bool) {
	for _, p := range ps {
		if p.re.MatchString(name) {
			if selected = true; p.exclude {
				return false
			}
		}
	}
	return selected
}

// includesAny reports whether some item is no exclusion.
func (ps Patterns) includesAny() bool {
	return slices.ContainsFunc(ps, func(p pattern) bool { return !p.exclude })
}

// unmatched returns the items that select none of the names.
func (ps Patterns) unmatched(names []string) (items []string) {
	for _, p := range ps {
		if !p.exclude && !slices.ContainsFunc(names, p.re.MatchString) {
			items = append(items, p.text)
		}
	}
	return items
}
