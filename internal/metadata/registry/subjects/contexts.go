package subjects

import (
	"cmp"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// A context is a namespace of subjects and ids. This package names one by the prefix that it gives its
// subjects: ":.name:", or "" for the default context. That prefix is also the key of the context's
// settings. Stored names, including those in references and aliases, are absolute: one without a
// prefix is in the default context.
const (
	// DefaultContext is how a client names the default context explicitly. It is never stored.
	DefaultContext = ":.:"
	// AnyContext stands for all contexts in a query.
	AnyContext = ":*:"
	// GlobalContext has no subjects. Its settings are the defaults of all contexts.
	GlobalContext = ":.__GLOBAL:"

	contextNotEmpty core.SchemaCode = 42211
)

// Split separates a name into its context's prefix, as it is spelled, and the rest.
func Split(name string) (context, rest string) {
	if !strings.HasPrefix(name, ":.") && !strings.HasPrefix(name, AnyContext) {
		return "", name
	}
	context, rest, _ = strings.Cut(name[1:], ":")
	if len(context)+2 > len(name) { // the last colon is optional
		return name + ":", ""
	}
	return name[:len(context)+2], rest
}

// ContextOf returns the context of an absolute name.
func ContextOf(name string) string {
	context, _ := Split(name)
	return context
}

// IsContext reports whether an absolute name is that of a context rather than a subject.
func IsContext(name string) bool { return ContextOf(name) == name }

// Qualify returns the absolute form of a name that a client used within a context.
func Qualify(context, name string) string {
	own, rest := Split(name)
	return strings.TrimPrefix(cmp.Or(own, context), DefaultContext) + rest
}

// Explicit returns a spelling of an absolute name that has the same meaning in every context.
func Explicit(name string) string {
	context, rest := Split(name)
	return cmp.Or(context, DefaultContext) + rest
}

// ExplicitReferences returns a copy of stored references, with Explicit subjects.
func ExplicitReferences(refs []core.SchemaReference) []core.SchemaReference {
	refs = slices.Clone(refs)
	for i := range refs {
		refs[i].Subject = Explicit(refs[i].Subject)
	}
	return refs
}

// ContextName returns the name of a context in Confluent's API, such as "." or ".staging".
func ContextName(context string) string { return strings.Trim(Explicit(context), ":") }

// HasPrefix reports whether a subject matches an absolute prefix, which may start with AnyContext.
func HasPrefix(subject, prefix string) bool {
	context, name := Split(subject)
	wanted, start := Split(prefix)
	return (wanted == context || wanted == AnyContext) && strings.HasPrefix(name, start)
}

// ScopedID identifies a schema. New ids come from one counter, so only an import or a restore can
// give an id different schemas in two contexts.
type ScopedID struct {
	Context string
	ID      int32
}

// IDOf returns the id of v in its context.
func IDOf(v core.SchemaVersion) ScopedID { return ScopedID{ContextOf(v.Subject), v.ID} }

// Shared reports whether several contexts have or had an id.
func (s *State) Shared(id int32) bool { return s.contexts.get(id)+len(s.Retired(id)) > 1 }

// Agree reports whether all versions have equivalent schemas.
func Agree(versions []core.SchemaVersion) bool {
	return !slices.ContainsFunc(versions, func(v core.SchemaVersion) bool { return v.Identity != versions[0].Identity })
}

func filter(versions []core.SchemaVersion, keep func(subject string) bool) []core.SchemaVersion {
	return slices.DeleteFunc(slices.Clone(versions), func(v core.SchemaVersion) bool { return !keep(v.Subject) })
}

// InScope returns those of the versions with one id that a client means by scope, which is a
// context, a subject or "". As in Confluent's registry, an unqualified subject selects the default
// context unless only other contexts have the id under that name. A scope in AnyContext is that of a
// record. The result may not Agree.
func (s *State) InScope(versions []core.SchemaVersion, scope string) []core.SchemaVersion {
	spelled, name := Split(scope)
	if spelled == AnyContext {
		return s.forRecord(versions, name)
	}
	subject := s.Target(Qualify("", scope))
	if spelled == "" && name != "" && !slices.ContainsFunc(versions, func(v core.SchemaVersion) bool { return v.Subject == subject }) {
		if named := withName(versions, name); len(named) > 0 {
			return named
		}
	}
	return filter(versions, func(other string) bool { return ContextOf(other) == ContextOf(subject) })
}

// forRecord narrows the versions with one id or GUID to those that a record of an unqualified subject
// can have been written with. A record does not name its context, so the default one has no
// precedence, and the record must not be decoded unless the result Agrees (G5).
func (s *State) forRecord(versions []core.SchemaVersion, subject string) []core.SchemaVersion {
	if Agree(versions) {
		return versions
	}
	named := withName(versions, subject)
	if target := s.Target(subject); target != subject {
		named = filter(versions, func(other string) bool { return other == target })
	}
	if len(named) == 0 {
		return versions
	}
	return named
}

func withName(versions []core.SchemaVersion, name string) []core.SchemaVersion {
	return filter(versions, func(subject string) bool {
		_, rest := Split(subject)
		return rest == name
	})
}

// Contexts returns the default context and those with a visible subject or visible settings, sorted.
func (s *State) Contexts(visible func(name string) bool) []string {
	contexts := []string{""}
	for subject := range s.subjects.all() {
		if context := ContextOf(subject); context != "" && visible(subject) {
			contexts = append(contexts, context)
		}
	}
	for name := range s.settings.all() {
		if IsContext(name) && name != GlobalContext && visible(name) {
			contexts = append(contexts, name)
		}
	}
	slices.Sort(contexts)
	return slices.Compact(contexts)
}

// DeleteContext returns the change that removes the settings of a context that has no versions.
func (s *State) DeleteContext(context string) (Change, error) {
	if context == "" || context == GlobalContext {
		return Change{}, core.OperationNotPermitted.Errorf("The context %s cannot be deleted", ContextName(context))
	}
	for subject := range s.subjects.all() {
		if ContextOf(subject) == context {
			return Change{}, contextNotEmpty.Errorf("The context %s is not empty; delete its subjects permanently first", ContextName(context))
		}
	}
	var c Change
	if hasValues(s.settings.get(context)) {
		c.Settings = map[string]core.SubjectSettings{context: {}}
	}
	return c, nil
}
