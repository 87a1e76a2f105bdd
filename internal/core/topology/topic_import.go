package topology

import "fmt"

// TopicImport describes a topic whose records come from elsewhere and keep their offsets (M1-M3).
// An ordinary topic has the zero value.
type TopicImport struct {
	State ImportState `json:"state"`
	// Source names the link or the backup, and SourceID the topic there.
	Source   string `json:"source"`
	SourceID string `json:"sourceId,omitempty"`
	// ProducerScopes lists, one per line, the principals by which a Skein source scopes the producer ID
	// of a forwarded batch. The topic goes on doing so once it is open (M5).
	ProducerScopes string `json:"producerScopes,omitempty"`
	// Epoch counts the changes of State, so that a state that recurs differs from its earlier self.
	Epoch int `json:"epoch,omitempty"`

	// FormerIDs is the Lineage of the topic at the source.
	FormerIDs string `json:"formerIds,omitempty"`
	// Jobs means that a link copies the topic's queues and schedules (M12). It is never
	// cleared: the copies would start to run beside their originals.
	Jobs bool `json:"jobs,omitempty"`

	// SourceCluster is the Kafka ID of the only cluster whose deletion of the topic counts (M14).
	SourceCluster string `json:"sourceCluster,omitempty"`
	// FormerName and RetiredAtMS, in ms since the epoch, are set in the state ImportRetired.
	FormerName  string `json:"formerName,omitempty"`
	RetiredAtMS int64  `json:"retiredAtMs,omitempty"`
}

// A client that names its software LinkSoftware sees the topic config ProducerScopesConfig. Its value
// is the TopicImport.ProducerScopes for a mirror of that topic.
const (
	LinkSoftware         = "skein-link"
	ProducerScopesConfig = "skein.producer.scopes"
)

// RetainUnsettledConfig is the topic config in which a link reads TopicConfig.RetainUnsettled.
// Other clients do not see it, so that their tools do not copy it to a Kafka cluster.
const RetainUnsettledConfig = "skein.retain.unsettled"

// StandbyRack is the rack with which a link fetches the batches of standby topics as they are stored.
// No zone has this name.
const StandbyRack = "skein:standby"

// KafkaLevelFeature is the feature of ApiVersions whose version is the cluster's FeatureLevel.
const KafkaLevelFeature = "skein.feature.level"

// ImportState is the stage of an import. Only ImportDone lets clients append.
type ImportState string

const (
	ImportRestoring   ImportState = "restoring"    // from a backup
	ImportFollowing   ImportState = "following"    // a link mirrors the source
	ImportDraining    ImportState = "draining"     // a link fetches the last records before promotion
	ImportFailingOver ImportState = "failing-over" // a link has stopped fetching, and skips offsets
	ImportDone        ImportState = "done"         // final

	// These are the states of a standby topic that its source has deleted.
	ImportRetiring ImportState = "retiring" // its queues and schedules are being removed
	ImportRetired  ImportState = "retired"  // final; see Topic.Retired
)

// Closed reports whether only the importer may change the topic's logs (M3).
func (i TopicImport) Closed() bool { return i.State != "" && i.State != ImportDone }

// IsStandby reports whether the topic's queues and schedules run in another cluster (M12).
func (i TopicImport) IsStandby() bool { return i.Jobs && i.Closed() }

// CheckQueues returns ErrUnavailable while an import decides on the state of the queues of t.
func (t *Topic) CheckQueues() error {
	switch {
	case t.Import.State == ImportRestoring, t.Import.IsRetired():
		return t.CheckOpen()
	case t.Import.IsStandby():
		return WithReason(ReasonStandby, fmt.Errorf(`%w: topic %s is a standby of link %s; its jobs run at the source until "broker link promote" or "broker link failover"`,
			ErrUnavailable, t.Name, t.Import.Source))
	}
	return nil
}

// CheckOpen returns the error for a client that appends to t, adds partitions or deletes records.
// A state that ends by itself yields ErrUnavailable, which clients retry, and any other ErrConflict.
func (t *Topic) CheckOpen() error {
	switch i := t.Import; {
	case !i.Closed():
		return nil
	case i.State == ImportFollowing:
		return fmt.Errorf(`%w: topic %s is a mirror of link %s; use the source cluster, or end the mirroring with "broker link promote" if the source is running, or "broker link failover" if it is lost`,
			ErrConflict, t.Name, i.Source)
	case i.State == ImportFailingOver:
		return fmt.Errorf("%w: topic %s is failing over", ErrUnavailable, t.Name)
	case i.State == ImportRetiring:
		return fmt.Errorf("%w: topic %s was deleted at the source of link %s, and is being set aside", ErrUnavailable, t.Name, i.Source)
	case i.IsRetired():
		return fmt.Errorf("%w: topic %s only keeps the records of the deleted topic %s; copy them to another topic to use them",
			ErrConflict, t.Name, i.FormerName)
	case i.State == ImportRestoring:
		return fmt.Errorf("%w: topic %s is being restored", ErrUnavailable, t.Name)
	}
	return fmt.Errorf("%w: topic %s is being promoted", ErrUnavailable, t.Name)
}

// MaySkipOffsets reports whether compaction or an import may have left offsets without records.
func (t *Topic) MaySkipOffsets() bool { return t.Config.Compacts() || t.Import.State != "" }

// OffsetMismatch is the error of a placed append whose offset is not the next one of its log (M1).
// Nothing was written. It matches ErrConflict.
type OffsetMismatch struct{ Expected, End Offset }

func (e *OffsetMismatch) Error() string {
	return fmt.Sprintf("the partition ends at offset %d, not at the expected offset %d", e.End, e.Expected)
}

func (e *OffsetMismatch) Unwrap() error { return ErrConflict }
