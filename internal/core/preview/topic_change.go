package preview

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The settings that decide which records a topic keeps. The local limits only move records to the
// archive, and the segment limits only decide how soon expired records go.
var (
	retentionFields  = []string{"retentionMs", "retentionBytes", "cleanupPolicy", "retainUnsettled"}
	compactionFields = []string{"cleanupPolicy", "minCompactionLagMs", "deleteRetentionMs"}
)

// setsAny reports whether config has one of the fields.
func setsAny(config map[string]any, fields []string) bool {
	return slices.ContainsFunc(fields, func(field string) bool {
		_, ok := config[field]
		return ok
	})
}

// AffectsRecords reports whether config has a setting that decides which records a topic keeps.
func AffectsRecords(config map[string]any) bool {
	return setsAny(config, retentionFields) || setsAny(config, compactionFields)
}

// SettingValue formats a topic's own value of a setting or, if that is nil, the default. Either may be nil.
func SettingValue(s topology.Setting, own, defaultValue any, noLimit string) string {
	switch {
	case own != nil:
		return s.Format(own, noLimit)
	case defaultValue != nil:
		return s.Format(defaultValue, noLimit) + " (default)"
	}
	return "default"
}

// recordCount is the number of records in a topic.
type recordCount struct {
	n         int64
	isPartial bool // n is a lower bound, because a leader did not respond
}

func countRecords(topic core.TopicInfo) (c recordCount) {
	for _, l := range topic.Logs {
		c.n += topic.RecordsIn(l)
		c.isPartial = c.isPartial || l.EndUnknown
	}
	return c
}

func (c recordCount) String() string {
	if c.isPartial {
		return units.Thousands(c.n) + " or more records"
	}
	return units.CountThousands(c.n, "record")
}

// RecordLoss describes how a change of a topic's settings can delete stored records. It is part of the
// CLI's JSON output.
type RecordLoss struct {
	// RecordsToDelete counts the records outside the new retention limits, and is 0 if those are no
	// stricter. It is nil if the limits stay as they are, or if the broker could not count.
	RecordsToDelete *int64 `json:"recordsToDelete,omitempty"`
	// RecordsToCompact counts the records that the change exposes to compaction.
	RecordsToCompact int64 `json:"recordsToCompact,omitempty"`

	// AddReaders sets these.
	Victims []Victim `json:"-"`
	held    int64    // the part of RecordsToDelete that stays until queues have finished their jobs
	letters []string // the open dead letters in the topic

	byRetention  bool
	byCompaction bool
	isMirror     bool
	records      recordCount // in the topic now
}

// TopicChange finds the records that setting config may delete. after is the result of its dry run.
func TopicChange(before, after core.TopicInfo, config map[string]any) RecordLoss {
	l := RecordLoss{records: countRecords(before), isMirror: before.Import.State == topology.ImportFollowing}
	l.byRetention = retainsLess(before.EffectiveConfig, after.EffectiveConfig)
	switch {
	case l.byRetention:
		l.RecordsToDelete = after.RecordsToDelete
	case setsAny(config, retentionFields):
		l.RecordsToDelete = new(int64(0)) // any records that the broker has counted were due before
	}
	if l.RecordsToDelete != nil {
		l.records.n = max(l.records.n, *l.RecordsToDelete) // a replica under repair reports too few
	}
	l.byCompaction = compactsMore(before.EffectiveConfig, after.EffectiveConfig)
	if l.byCompaction {
		l.RecordsToCompact = l.records.n
	}
	return l
}

// retainsLess reports whether retention can delete a record under after that it keeps under before.
func retainsLess(before, after topology.TopicConfig) bool {
	switch {
	case !after.Deletes() || !hasLimit(after):
		return false
	case !before.Deletes(), releasesJobs(before, after):
		return true
	}
	return isLower(after.RetentionMS, before.RetentionMS) || isLower(after.RetentionBytes, before.RetentionBytes)
}

// releasesJobs reports whether retention waits for fewer unfinished jobs under after.
func releasesJobs(before, after topology.TopicConfig) bool {
	endsRetaining := before.RetainsUnsettled() && !after.RetainsUnsettled()
	beginsExpiring := !before.ExpiresUnsettled() && after.ExpiresUnsettled()
	return endsRetaining || beginsExpiring
}

// compactsMore is like retainsLess for compaction.
func compactsMore(before, after topology.TopicConfig) bool {
	switch {
	case !after.Compacts():
		return false
	case !before.Compacts():
		return true
	}
	return isLower(after.MinCompactionLagMS, before.MinCompactionLagMS) || isLower(after.DeleteRetentionMS, before.DeleteRetentionMS)
}

func hasLimit(c topology.TopicConfig) bool {
	return isLimit(c.RetentionMS) || isLimit(c.RetentionBytes)
}

func isLimit(value *int64) bool { return value != nil && *value >= 0 }

// isLower reports whether a is a stricter limit than b.
func isLower(a, b *int64) bool {
	if !isLimit(a) {
		return false
	}
	return !isLimit(b) || *a < *b
}

// MayDelete is false only if the change is known to delete none of the stored records.
func (l RecordLoss) MayDelete() bool {
	mayHaveRecords := l.records.n > 0 || l.records.isPartial
	switch {
	case l.byCompaction && mayHaveRecords:
		return true
	case !l.byRetention:
		return false
	case l.RecordsToDelete == nil:
		return mayHaveRecords
	}
	return *l.RecordsToDelete > 0
}

// AtMost returns the largest count in Sentences.
func (l RecordLoss) AtMost() int64 {
	switch {
	case !l.byRetention:
		return l.RecordsToCompact
	case l.RecordsToDelete == nil:
		return l.records.n
	}
	return max(*l.RecordsToDelete, l.RecordsToCompact)
}

// Sentences returns a sentence for each way in which the change can delete records. verb is
// "deletes" or "would delete".
func (l RecordLoss) Sentences(verb string) (sentences []string) {
	records := l.records.String()
	isCounted := l.RecordsToDelete != nil
	switch {
	case isCounted && *l.RecordsToDelete == 0:
		sentences = append(sentences, fmt.Sprintf("This %s 0 of its %s.", verb, records))
	case isCounted && l.isMirror:
		const format = "This %s nothing while the topic is a mirror, and the link restores the source's settings. If the mirror is opened first, it loses up to %s of its %s."
		sentences = append(sentences, fmt.Sprintf(format, verb, units.Thousands(*l.RecordsToDelete), records))
	case isCounted:
		sentences = append(sentences, fmt.Sprintf("This %s up to %s of its %s.", verb, units.Thousands(*l.RecordsToDelete-l.held), records))
	case l.byRetention:
		sentences = append(sentences, fmt.Sprintf("The cluster could not count how many of its %s this %s.", records, verb))
	}
	for _, v := range l.Victims {
		sentences = append(sentences, v.String())
	}
	if l.held > 0 {
		sentences = append(sentences, fmt.Sprintf("Unfinished jobs keep %s until they have finished.", units.CountThousands(l.held, "further expired record")))
	}
	for _, letters := range l.letters {
		sentences = append(sentences, "The topic holds "+letters+".")
	}
	switch {
	case l.byCompaction && l.records.isPartial:
		sentences = append(sentences, fmt.Sprintf("Compaction %s an unknown number of records, keeping the last of each key.", verb))
	case l.RecordsToCompact > 0:
		sentences = append(sentences, fmt.Sprintf("Compaction %s up to %s, keeping the last of each key.", verb, records))
	}
	return sentences
}
