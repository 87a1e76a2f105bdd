package topology

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

// A retired topic holds the records of a mirror whose topic was deleted at the source (M14). It has the
// mirror's ID and logs under another name, so that the old name is free again.
const (
	retiredNamePrefix   = "__deleted."
	retiredSourcePrefix = "retired/" // no link has such a name, so none takes the topic for its mirror
)

var retiredName = regexp.MustCompile(`^__deleted\.(?:(.+)\.)?[0-9a-f]{8}$`)

// RetiredName returns a name for the retired topic of a mirror. It omits a former name that is too long.
func RetiredName(former string, suffix uint32) string {
	name := fmt.Sprintf("%s%s.%08x", retiredNamePrefix, former, suffix)
	if CheckTopicName(name, false) != nil {
		return fmt.Sprintf("%s%08x", retiredNamePrefix, suffix)
	}
	return name
}

// ParseRetiredName reverses RetiredName. former is empty if the name omits it.
func ParseRetiredName(name string) (former string, ok bool) {
	if !strings.HasPrefix(name, retiredNamePrefix) {
		return "", false
	}
	match := retiredName.FindStringSubmatch(name)
	if match == nil {
		return "", false
	}
	return match[1], true
}

// Retired returns the topic that t, which is retiring, becomes under a new name.
func (t Topic) Retired(name string, now time.Time) Topic {
	t.Import.State = ImportRetired
	t.Import.Epoch++
	t.Import.Source = retiredSourcePrefix + t.Import.Source
	t.Import.FormerName = t.Name
	t.Import.RetiredAtMS = now.UnixMilli()
	t.Name = name
	t.Updated = now
	return t
}

// IsRetired reports whether the topic only keeps the records of one that a link's source has deleted.
func (i TopicImport) IsRetired() bool { return i.State == ImportRetired }

// RetiredBy returns the link whose mirror a retired topic was.
func (i TopicImport) RetiredBy() string { return strings.TrimPrefix(i.Source, retiredSourcePrefix) }

// KeptUntil returns when the retention of a retired topic ends, given its effective settings. It reports
// false if that never happens.
func (i TopicImport) KeptUntil(effective TopicConfig) (time.Time, bool) {
	const forever = 1000 * 365 * 24 * 3600 * 1000 // ms; JSON cannot encode much later times
	retention := *effective.RetentionMS
	if !effective.Deletes() || retention < 0 || retention > forever {
		return time.Time{}, false
	}
	return time.UnixMilli(i.RetiredAtMS + retention).UTC(), true
}
