// Package manifest describes a cluster's metadata as one document, and applies it to another
// cluster. Links and backups both produce such documents.
//
// Apply only adds. It never deletes a topic, changes one that another source or a client created,
// lowers a committed offset, or replaces an account or a schema. It can therefore be repeated at
// any time.
package manifest

import (
	"bytes"
	"encoding/json"
	"slices"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Document is the metadata to import. Its JSON encoding is stored in backups.
type Document struct {
	Topics   []Topic        `json:"topics,omitempty"`
	Groups   []Group        `json:"groups,omitempty"`
	Accounts Accounts       `json:"accounts,omitzero"`
	Schemas  core.SchemaSet `json:"schemas,omitzero"`
	// Schedules need topology.Level6. Only backups have them.
	Schedules []core.Schedule `json:"schedules,omitempty"`
}

// Topic is a topic to create, or to update while its import lasts.
type Topic struct {
	Name       string               `json:"name"`
	ID         string               `json:"id,omitempty"` // at the source
	Partitions int                  `json:"partitions"`
	Config     topology.TopicConfig `json:"config"`
	// Margins are those of the topic at the source. Apply ignores them.
	Margins *[]topology.Margins `json:"margins,omitempty"`
	// Boundaries are those of the topic at the source. They need topology.Level8.
	Boundaries []topology.Boundary `json:"boundaries,omitempty"`
	// FormerIDs and Jobs become those of a new topic's topology.TopicImport. Only a link sets Jobs.
	FormerIDs string `json:"formerIds,omitempty"`
	Jobs      bool   `json:"-"`
	// Cluster becomes the SourceCluster of a new topic's topology.TopicImport.
	Cluster string `json:"-"`
}

// Group is a consumer group without members.
type Group struct {
	Name    string   `json:"name"`
	Kafka   bool     `json:"kafka,omitempty"` // it uses a Kafka group protocol
	Offsets []Offset `json:"offsets,omitempty"`
	// Settings are those that a native group has changed, or nil.
	Settings *topology.GroupSettingsChange `json:"settings,omitempty"`
	// KafkaConfig is what a Kafka group has changed.
	KafkaConfig core.KafkaGroupConfig `json:"kafkaConfig,omitzero"`
	// Queue is set for a work queue. Its Topics are only those that do not exist, because Offsets names
	// the others. It needs topology.Level5.
	Queue *topology.Queue `json:"queue,omitempty"`
}

// IsConfigured reports whether g has settings or a config to import.
func (g Group) IsConfigured() bool {
	return g.Settings != nil || g.Queue != nil || g.KafkaConfig != core.KafkaGroupConfig{}
}

// HasQueues reports whether any of the groups is a work queue.
func HasQueues(groups []Group) bool {
	return slices.ContainsFunc(groups, func(g Group) bool { return g.Queue != nil })
}

// NeedsLevel7 reports whether release 0.5.0 could misread d, which comes from a cluster at the given
// level. That holds for any queue or schedule: a ledger does not show all that it depends on, such as the
// lanes of a removed maxPerKey (Q13).
func (d *Document) NeedsLevel7(source topology.FeatureLevel) bool {
	hasJobs := HasQueues(d.Groups) || len(d.Schedules) > 0
	reservesNames := slices.ContainsFunc(d.Accounts.ACLs, func(acl core.ACL) bool { return acl.Resource == core.ResourceSchedule })
	if !hasJobs && !reservesNames {
		return false
	}
	return source >= topology.Level7
}

// KeepsKeyOrder reports whether t needs topology.Level8. Release 0.6.0 would ignore the setting.
func (t Topic) KeepsKeyOrder() bool { return t.Config.KeepsKeyOrder() }

// HasQueueLimits reports whether any of the groups is a queue with maxPerKey or maxRate (Q13), which need
// topology.Level6.
func HasQueueLimits(groups []Group) bool {
	return slices.ContainsFunc(groups, func(g Group) bool {
		return g.Queue != nil && g.Queue.RequireLevel(topology.Level5) != nil
	})
}

// Offset is a committed offset. It has no leader epoch, because a Java consumer stops reading if
// that is above the partition's.
type Offset struct {
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
	Metadata  Metadata           `json:"metadata,omitempty"` // Kafka groups only
	Retries   []Retry            `json:"retries,omitempty"`  // native groups only
	Ledger    json.RawMessage    `json:"ledger,omitempty"`   // queues only: their unsettled records
	// LedgerPage replaces Ledger in the requests of a restore if that is too large for one.
	LedgerPage *LedgerPage `json:"ledgerPage,omitempty"`
}

// LedgerPage is a part of an Offset's Ledger. The pages are imported in order, and take effect with
// the last one.
type LedgerPage struct {
	At    int    `json:"at"`    // the position of Bytes
	Total int    `json:"total"` // the size of the ledger
	Bytes []byte `json:"bytes"`
}

// HasLevel6Ledgers reports whether any of the groups has a ledger with parked entries (Q11) or marks (Q12).
func HasLevel6Ledgers(groups []Group) bool {
	// In a string, the quotes would be escaped.
	parked := []byte(`"parked":[`)
	marks := []byte(`"marks":[`)
	for _, g := range groups {
		for _, o := range g.Offsets {
			if bytes.Contains(o.Ledger, parked) || bytes.Contains(o.Ledger, marks) {
				return true
			}
		}
	}
	return false
}

// Metadata is the bytes that a Kafka client has committed with an offset. In JSON it is a string if
// that preserves them, and otherwise an object with their base64 encoding.
type Metadata string

type binaryMetadata struct {
	Bytes []byte `json:"base64"`
}

// MarshalJSON implements json.Marshaler.
func (m Metadata) MarshalJSON() ([]byte, error) {
	if utf8.ValidString(string(m)) {
		return json.Marshal(string(m))
	}
	return json.Marshal(binaryMetadata{[]byte(m)})
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *Metadata) UnmarshalJSON(b []byte) error {
	if !bytes.HasPrefix(b, []byte("{")) {
		return json.Unmarshal(b, (*string)(m))
	}
	var binary binaryMetadata
	err := json.Unmarshal(b, &binary)
	*m = Metadata(binary.Bytes)
	return err
}

// Retry is a record that awaits redelivery. Times are in ms since the epoch.
type Retry struct {
	Offset     topology.Offset `json:"offset"`
	Deliveries int             `json:"deliveries,omitempty"`
	Due        int64           `json:"due"`
	FailedAt   int64           `json:"failedAt,omitempty"`
	Done       bool            `json:"done,omitempty"`
	Reason     string          `json:"reason,omitempty"`
}

// Accounts has the encoding of the accounts log (docs/internals/formats.md). Users and tokens are
// opaque, and hold hashes of secrets.
type Accounts struct {
	Users  map[string]json.RawMessage `json:"users,omitempty"`
	Tokens map[string]json.RawMessage `json:"tokens,omitempty"`
	ACLs   []core.ACL                 `json:"acls,omitempty"`
	Quotas []core.Quota               `json:"quotas,omitempty"`
}

// HasSQSKeys reports whether any of the tokens is an SQS key, which needs topology.Level6.
func (a Accounts) HasSQSKeys() bool {
	for _, encoded := range a.Tokens {
		var token core.TokenInfo
		if json.Unmarshal(encoded, &token) == nil && token.SQS {
			return true
		}
	}
	return false
}

// IsZero reports whether a has nothing to import.
func (a Accounts) IsZero() bool { return len(a.Users)+len(a.Tokens)+len(a.ACLs)+len(a.Quotas) == 0 }
