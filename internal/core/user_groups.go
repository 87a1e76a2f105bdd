package core

import (
	"slices"
	"strings"
	"unique"
)

// GroupPrefix begins the principal of an ACL that applies to the members of a user group. No caller has
// such a principal.
const GroupPrefix = "Group:"

// UserGroups is the set of groups that the company's issuer lists in a JWT. The zero value is empty.
// Sets are interned, so copying, comparing and hashing one take the same time for any number of groups.
type UserGroups struct {
	text unique.Handle[string] // the sorted names, separated by line breaks
}

// NewUserGroups returns the set of names. They must not be empty or contain a line break.
func NewUserGroups(names ...string) UserGroups {
	if len(names) == 0 {
		return UserGroups{}
	}
	sorted := slices.Compact(slices.Sorted(slices.Values(names)))
	return UserGroups{unique.Make(strings.Join(sorted, "\n"))}
}

// IsZero reports whether the set is empty.
func (g UserGroups) IsZero() bool { return g == UserGroups{} }

// Names returns the sorted names.
func (g UserGroups) Names() []string {
	if g.IsZero() {
		return nil
	}
	return strings.Split(g.text.Value(), "\n")
}
