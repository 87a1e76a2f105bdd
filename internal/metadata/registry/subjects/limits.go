package subjects

import (
	"errors"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
)

const (
	// MaxBytes limits the contents of a registry, apart from the reserve of fair.Allows.
	MaxBytes = 32 << 20

	maxVersions     = 10_000  // of one subject, including deleted ones
	maxVersionBytes = 3 << 20 // as a record
	maxSubjectBytes = 512
	maxGroupBytes   = 512
	entryOverhead   = 256     // bytes of field names, numbers and the identity
	pageBytes       = 1 << 20 // after which a snapshot, an import or a Page is split
)

// ErrFull is part of the error for a change that would exceed the owner's share of MaxBytes.
var ErrFull = errors.New("the registry is full")

var errFull = errors.Join(ErrFull, core.OperationNotPermitted.Errorf("The registry is full, or you have used your share of its %d MiB; delete schemas permanently to free space", MaxBytes>>20))

func (s *State) admit(owner string, n int64) error {
	if !fair.Allows(MaxBytes, s.bytes, s.held[owner], n) {
		return errFull
	}
	return nil
}

// encodedBytes is an upper bound of the size of texts as JSON strings.
func encodedBytes(texts ...string) (n int64) {
	for _, text := range texts {
		n += int64(len(text))
		for _, r := range text {
			switch {
			case r == '"', r == '\\', r == '\n':
				n++
			case r < ' ', r == '<', r == '>', r == '&', r == '\u2028', r == '\u2029', r == utf8.RuneError:
				n += 5
			}
		}
	}
	return n
}

func versionBytes(v core.SchemaVersion) int64 {
	n := entryOverhead + encodedBytes(v.Subject, v.Text, v.Owner, v.GUID) + int64(len(v.Metadata)+len(v.RuleSet))
	for _, r := range v.References {
		n += entryOverhead/4 + encodedBytes(r.Name, r.Subject)
	}
	return n
}

func settingsBytes(subject string, s core.SubjectSettings) int64 {
	return entryOverhead + encodedBytes(subject, s.Owner, s.Alias, s.CompatibilityGroup) +
		int64(len(s.DefaultMetadata)+len(s.OverrideMetadata)+len(s.DefaultRuleSet)+len(s.OverrideRuleSet))
}

func (c Change) bytes() int64 {
	n := entryOverhead + encodedBytes(c.Subject) + 12*int64(len(c.Delete)+len(c.Remove))
	for _, v := range slices.Concat(c.Versions, c.Retired) {
		n += versionBytes(v)
	}
	for subject, s := range c.Settings {
		n += settingsBytes(subject, s)
	}
	return n
}

// split divides set into changes of about limit bytes. The first reserves all its ids.
func split(set core.SchemaSet, limit int64) []Change {
	changes, size := []Change{{SchemaSet: core.SchemaSet{LastID: set.LastID, ForgottenID: set.ForgottenID}}}, int64(0)
	next := func(n int64) *Change {
		if size >= limit {
			changes, size = append(changes, Change{}), 0
		}
		size += n
		return &changes[len(changes)-1]
	}
	for _, v := range set.Versions {
		c := next(versionBytes(v))
		c.Versions = append(c.Versions, v)
	}
	for _, v := range set.Retired {
		c := next(versionBytes(v))
		c.Retired = append(c.Retired, v)
	}
	for subject, s := range set.Settings {
		c := next(settingsBytes(subject, s))
		if c.Settings == nil {
			c.Settings = map[string]core.SubjectSettings{}
		}
		c.Settings[subject] = s
	}
	return changes
}

// CheckName rejects a subject that is not absolute, or that a URL or an ACL could not name.
func CheckName(subject string) error {
	switch context, name := Split(subject); {
	case subject == "", len(subject) > maxSubjectBytes, !utf8.ValidString(subject), strings.ContainsFunc(subject, unicode.IsControl):
		return core.InvalidSubject.Errorf("Invalid subject %.100q: must be 1 to %d bytes of UTF-8 without control characters", subject, maxSubjectBytes)
	case name == "", ContextOf(name) != "", context == DefaultContext, context == AnyContext, context == ":.*:":
		return core.InvalidSubject.Errorf("Invalid subject %q: must be NAME or :.CONTEXT:NAME", subject)
	case name == ".", name == "..", name == "*", context == GlobalContext:
		return core.InvalidSubject.Errorf("Invalid subject %q: the name is reserved", subject)
	}
	return nil
}
