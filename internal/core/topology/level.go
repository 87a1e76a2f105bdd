package topology

import "fmt"

// FeatureLevel gates the stored formats and peer messages that older releases cannot read. A
// cluster's level only grows. Until it is raised, every broker can be rolled back.
type FeatureLevel int

const (
	// LevelUnknown is reported by a broker with an empty disk that has not joined a cluster yet.
	LevelUnknown FeatureLevel = 0
	// BaseLevel is the lowest level at which this release runs. Data of lower levels is read as it is.
	BaseLevel FeatureLevel = 9
	// LatestLevel is the highest level that this release supports.
	LatestLevel = BaseLevel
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
