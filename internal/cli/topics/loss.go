package topics

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/cli/command"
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

// loss describes how a change can delete stored records.
type loss struct {
	byRetention  bool
	byCompaction bool

	records   int64 // in the topic now
	isPartial bool  // records is a lower bound, because a leader did not respond
}

// assessLoss finds the records that c may delete. after is the result of its dry run.
func (c *Change) assessLoss(after core.TopicInfo) {
	c.loss.records = recordCount(c.existing)
	c.loss.isPartial = isCountPartial(c.existing)
	if after.Name == "" { // the broker has no dry runs, so the new limits are unknown
		c.loss.byRetention = setsAny(c.Config, retentionFields)
		return
	}
	c.loss.byRetention = retainsLess(c.existing.EffectiveConfig, after.EffectiveConfig)
	switch {
	case c.loss.byRetention:
		c.RecordsToDelete = after.RecordsToDelete
	case setsAny(c.Config, retentionFields):
		c.RecordsToDelete = new(int64(0)) // any records that the broker has counted were due before
	}
	if c.RecordsToDelete != nil {
		c.loss.records = max(c.loss.records, *c.RecordsToDelete) // a replica under repair reports too few
	}
	c.loss.byCompaction = compactsMore(c.existing.EffectiveConfig, after.EffectiveConfig)
	if c.loss.byCompaction {
		c.RecordsToCompact = c.loss.records
	}
}

// isCountPartial reports whether recordCount omits a partition whose leader did not respond.
func isCountPartial(topic core.TopicInfo) bool {
	return slices.ContainsFunc(topic.Logs, func(l core.PartitionInfo) bool { return l.EndUnknown })
}

func describeCount(records int64, isPartial bool) string {
	if isPartial {
		return command.Thousands(records) + " or more records"
	}
	return command.Count(records, "record")
}

// retainsLess reports whether retention can delete a record under after that it keeps under before.
func retainsLess(before, after topology.TopicConfig) bool {
	hasLimit := isLimit(after.RetentionMS) || isLimit(after.RetentionBytes)
	switch {
	case !after.Deletes() || !hasLimit:
		return false
	case !before.Deletes():
		return true
	case before.RetainsUnsettled() && !after.RetainsUnsettled():
		return true
	case !before.ExpiresUnsettled() && after.ExpiresUnsettled():
		return true
	}
	return isLower(after.RetentionMS, before.RetentionMS) || isLower(after.RetentionBytes, before.RetentionBytes)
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

func isLimit(value *int64) bool { return value != nil && *value >= 0 }

// isLower reports whether a is a stricter limit than b.
func isLower(a, b *int64) bool {
	if !isLimit(a) {
		return false
	}
	return !isLimit(b) || *a < *b
}

// mayDelete is false only if the change is known to delete none of the stored records.
func (c Change) mayDelete() bool {
	mayHaveRecords := c.loss.records > 0 || c.loss.isPartial
	switch {
	case c.loss.byCompaction && mayHaveRecords:
		return true
	case !c.loss.byRetention:
		return false
	case c.RecordsToDelete == nil:
		return mayHaveRecords
	}
	return *c.RecordsToDelete > 0
}

// describeLoss returns a sentence for each way in which the change can delete records. verb is
// "deletes" or "would delete".
func (c Change) describeLoss(verb string) (sentences []string) {
	records := describeCount(c.loss.records, c.loss.isPartial)
	isCounted := c.RecordsToDelete != nil
	switch {
	case isCounted && *c.RecordsToDelete == 0:
		sentences = append(sentences, fmt.Sprintf("This %s 0 of its %s.", verb, records))
	case isCounted && c.existing.Import.State == topology.ImportFollowing:
		const format = "This %s nothing while the topic is a mirror, and the link restores the source's settings. If the mirror is opened first, it loses up to %s of its %s."
		sentences = append(sentences, fmt.Sprintf(format, verb, command.Thousands(*c.RecordsToDelete), records))
	case isCounted:
		sentences = append(sentences, fmt.Sprintf("This %s up to %s of its %s.", verb, command.Thousands(*c.RecordsToDelete), records))
	case c.loss.byRetention:
		sentences = append(sentences, fmt.Sprintf("The cluster could not count how many of its %s this %s.", records, verb))
	}
	switch {
	case c.loss.byCompaction && c.loss.isPartial:
		sentences = append(sentences, fmt.Sprintf("Compaction %s an unknown number of records, keeping the last of each key.", verb))
	case c.RecordsToCompact > 0:
		sentences = append(sentences, fmt.Sprintf("Compaction %s up to %s, keeping the last of each key.", verb, records))
	}
	return sentences
}

// ConfirmLoss asks whether to make the changes that may delete stored records, if there are any.
func ConfirmLoss(ctx context.Context, env *command.Env, changes []Change, yes bool) error {
	var question strings.Builder
	for _, c := range changes {
		if c.mayDelete() {
			fmt.Fprintln(&question, c.Preview())
		}
	}
	if question.Len() == 0 {
		return nil
	}
	return env.Confirm(ctx, yes, question.String()+"Apply, and delete these records?")
}
