// Package manifest describes a cluster's metadata as one document, and applies it to another
// cluster. Links and backups both produce such documents.
//
// Apply only adds. It never deletes a topic, changes one that another source or a client created,
// lowers a committed offset, or replaces an account or a schema. It can therefore be repeated at
// any time.
package manifest

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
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
	// Only backups have Schedules.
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
	// Boundaries are those of the topic at the source.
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
	// the others.
	Queue *topology.Queue `json:"queue,omitempty"`
}

// IsConfigured reports whether g has settings or a config to import.
func (g Group) IsConfigured() bool {
	return g.Settings != nil || g.Queue != nil || g.KafkaConfig != core.KafkaGroupConfig{}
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

// UnmarshalJSONFrom implements jsonv2.UnmarshalerFrom, so that the caller decides about repeated fields.
func (m *Metadata) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if d.PeekKind() != '{' {
		return jsonv2.UnmarshalDecode(d, (*string)(m))
	}
	var binary binaryMetadata
	err := jsonv2.UnmarshalDecode(d, &binary, jsonv2.RejectUnknownMembers(false))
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

// IsZero reports whether a has nothing to import.
func (a Accounts) IsZero() bool { return len(a.Users)+len(a.Tokens)+len(a.ACLs)+len(a.Quotas) == 0 }
