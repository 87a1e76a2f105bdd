package topology

import "fmt"

// FeatureLevel gates the stored formats and peer messages that older releases cannot read. A
// cluster's level only grows. Until it is raised, every broker can be rolled back.
type FeatureLevel int

const (
	// LevelUnknown is reported by a broker with an empty disk that has not joined a cluster yet.
	LevelUnknown FeatureLevel = iota
	// Level1 is the first released format.
	Level1
	// Level2 adds consumer group state that Level1 brokers would ignore.
	Level2
	// Level3 adds balanced placement, any partition count, log compaction and the Kafka listener.
	Level3
	// Level4 adds Kafka and HTTP transactions, tiered storage, links and the schema registry.
	Level4
	// Level5 adds work queues, share groups, push to webhooks and recorded offset margins.
	Level5
	// Level6 adds job ids, queue limits, retention that waits for queues, schedules and SQS queues.
	Level6
	// Level7 adds the stored state and peer messages that docs/internals/formats.md marks with it.
	Level7
	// Level8 adds the stored state and peer messages that docs/internals/formats.md marks with it.
	Level8

	// BaseLevel is the lowest level at which this release runs. Data of lower levels is read as it is.
	BaseLevel FeatureLevel = 8
	// LatestLevel is the highest level that this release supports.
	LatestLevel FeatureLevel = 8
)

// FeatureLevels is the upgrade state of one broker: BaseLevel <= Active <= Required <= Supported.
type FeatureLevels struct {
	Active    FeatureLevel `json:"active"`    // features up to this level may be used
	Required  FeatureLevel `json:"required"`  // releases below this level are locked out
	Supported FeatureLevel `json:"supported"` // LatestLevel of the running release
}

// RequireLevel returns an error that names the feature and the remedy unless have >= need.
func RequireLevel(have, need FeatureLevel, feature string) error {
	switch {
	case have >= need:
		return nil
	case have == LevelUnknown:
		return fmt.Errorf("%w: this broker has not joined its cluster yet", ErrUnavailable)
	}
	return fmt.Errorf("%w: %s needs feature level %d, and the cluster is at level %d; upgrade all brokers, then run \"broker cluster upgrade\"",
		ErrConflict, feature, need, have)
}
