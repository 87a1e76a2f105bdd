package preview

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A declaration is a change that is repeated without a person: a program's at each start, or a file's at
// each deployment. It may be older than an operator's decision to keep more records, so the settings that
// delete records are minimums in it. They are compared without a count of the records, because a lower
// limit that deletes nothing today does so tomorrow.

// KeptSettings returns the API names of the settings that a declaration must leave as they are. declared
// has the effective settings that the whole declaration would give the topic.
//
// It also returns topology.ErrConflict if either cleanup policy deletes records that the other keeps.
func KeptSettings(topic core.TopicInfo, declared topology.TopicConfig) (names []string, _ error) {
	current := topic.EffectiveConfig
	isLowered := map[string]bool{
		"retentionMs":        isLower(declared.RetentionMS, current.RetentionMS),
		"retentionBytes":     isLower(declared.RetentionBytes, current.RetentionBytes),
		"deleteRetentionMs":  isLower(declared.DeleteRetentionMS, current.DeleteRetentionMS),
		"minCompactionLagMs": isLower(declared.MinCompactionLagMS, current.MinCompactionLagMS),
		"retainUnsettled":    releasesJobs(current, declared),
		"cleanupPolicy":      gainsCleanup(current, declared),
	}
	isUnused := len(topic.Logs) > 0 && !slices.ContainsFunc(topic.Logs, mayHaveBeenWritten)
	for _, s := range topology.TopicSettings() {
		isFirstValue := isUnused && s.Value(topic.Config) == nil // as after an automatic creation
		if isLowered[s.Name] && !isFirstValue {
			names = append(names, s.Name)
		}
	}
	if slices.Contains(names, "cleanupPolicy") && gainsCleanup(declared, current) {
		return names, fmt.Errorf("%w: topic %q has another cleanup policy, and each deletes records that the other keeps; "+
			"to change it, use 'broker topics config'", topology.ErrConflict, topic.Name)
	}
	return names, nil
}

func mayHaveBeenWritten(l core.PartitionInfo) bool {
	return l.End > 0 || l.HighWatermark > 0 || l.EndUnknown
}

// gainsCleanup reports whether the cleanup policy of after discards records in a way that before's does not.
func gainsCleanup(before, after topology.TopicConfig) bool {
	gainsCompaction := after.Compacts() && !before.Compacts()
	gainsRetention := after.Deletes() && !before.Deletes() && hasLimit(after)
	return gainsCompaction || gainsRetention
}
