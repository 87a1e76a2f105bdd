package core

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Schemas lists the contents of the schema registry, whether it is built in or external.
type Schemas interface {
	// ListSchemas returns the latest version of each subject, sorted by subject.
	ListSchemas(ctx context.Context, c Caller) ([]SchemaVersion, error)
	DescribeSubject(ctx context.Context, c Caller, subject string) (SubjectInfo, error)
	// FindSubject returns a subject that has the schema with an id, and that the caller may read. If
	// several contexts use the id, the one that has the subject hint is meant.
	FindSubject(ctx context.Context, c Caller, id int32, hint string) (string, error)
}

// LatestVersion stands for the highest version of a subject.
const LatestVersion = -1

// Schema is the source of a schema.
type Schema struct {
	Type       string            `json:"schemaType"` // AVRO, PROTOBUF or JSON
	Text       string            `json:"schema"`
	References []SchemaReference `json:"references,omitempty"`
	// Metadata and RuleSet are Confluent's data contract: JSON objects, or nil.
	Metadata json.RawMessage `json:"metadata,omitempty"`
	RuleSet  json.RawMessage `json:"ruleSet,omitempty"`
	// GUID is stored only if another registry assigned it. See SchemaVersion.EffectiveGUID.
	GUID string `json:"guid,omitempty"`
}

// Equal reports whether s and other are spelled the same. It ignores the GUID.
func (s Schema) Equal(other Schema) bool {
	return s.Type == other.Type && s.Text == other.Text && slices.Equal(s.References, other.References) &&
		bytes.Equal(s.Metadata, other.Metadata) && bytes.Equal(s.RuleSet, other.RuleSet)
}

// SchemaReference binds a name that a schema imports to a version of a subject.
type SchemaReference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// SchemaVersion is one version of a subject. Versions with the same ID have the same schema.
type SchemaVersion struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
	ID      int32  `json:"id"`
	Schema
	// Deleted marks a soft deletion, after which the ID still resolves.
	Deleted bool `json:"deleted,omitempty"`
	// Identity is equal for equivalent schemas. It is empty in an external registry.
	Identity string `json:"identity,omitempty"`
	Owner    string `json:"owner,omitempty"` // the principal whose share of the registry it uses
}

// EffectiveGUID returns the imported GUID, or else the first half of the identity as a UUID. Records
// carry it, so it must not change.
func (v *SchemaVersion) EffectiveGUID() string {
	if h := v.Identity; v.GUID == "" && len(h) >= 32 {
		return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:32]
	}
	return v.GUID
}

// SubjectInfo describes a subject.
type SubjectInfo struct {
	Compatibility string          // the level in effect
	Versions      []SchemaVersion // ascending, without deleted ones
}

// SubjectSettings are the settings of a subject, or the registry's defaults. Empty ones are inherited.
type SubjectSettings struct {
	Compatibility string `json:"compatibility,omitempty"`
	Normalize     *bool  `json:"normalize,omitempty"`
	SubjectOptions
	Mode  string `json:"mode,omitempty"`
	Owner string `json:"owner,omitempty"`
}

// HasConfig reports whether s sets anything that belongs to Confluent's /config.
func (s SubjectSettings) HasConfig() bool { return s != SubjectSettings{Mode: s.Mode, Owner: s.Owner} }

// SubjectOptions are the settings that have the same JSON in requests, responses and storage.
type SubjectOptions struct {
	// Alias is the subject that this one stands for. It is never inherited.
	Alias string `json:"alias,omitempty"`
	// CompatibilityGroup names a metadata property. Only versions that agree on it are compared.
	CompatibilityGroup string `json:"compatibilityGroup,omitempty"`
	// The contract of a new version is merged over the defaults, and the overrides over the result.
	DefaultMetadata  JSONObject `json:"defaultMetadata,omitempty"`
	OverrideMetadata JSONObject `json:"overrideMetadata,omitempty"`
	DefaultRuleSet   JSONObject `json:"defaultRuleSet,omitempty"`
	OverrideRuleSet  JSONObject `json:"overrideRuleSet,omitempty"`
}

// JSONObject is like json.RawMessage, but comparable. The zero value encodes as {}.
type JSONObject string

// MarshalJSON implements json.Marshaler.
func (o JSONObject) MarshalJSON() ([]byte, error) { return []byte(cmp.Or(o, "{}")), nil }

// UnmarshalJSON implements json.Unmarshaler. It ignores null.
func (o *JSONObject) UnmarshalJSON(text []byte) error {
	if string(text) != "null" {
		*o = JSONObject(text)
	}
	return nil
}

// SchemaSet is the contents of a registry, or a part of them.
type SchemaSet struct {
	Versions []SchemaVersion            `json:"versions,omitempty"`
	Settings map[string]SubjectSettings `json:"settings,omitempty"` // by subject; "" has the defaults
	LastID   int32                      `json:"lastId,omitempty"`   // the highest ID ever assigned
	// Retired has the subject, ID and identity of each schema whose last version was deleted permanently.
	// The retired IDs up to ForgottenID are no longer listed.
	Retired     []SchemaVersion `json:"retired,omitempty"`
	ForgottenID int32           `json:"forgottenId,omitempty"`
}

// IsZero reports whether s is empty.
func (s SchemaSet) IsZero() bool {
	return len(s.Versions)+len(s.Settings)+len(s.Retired) == 0 && s.LastID == 0 && s.ForgottenID == 0
}

// SchemaCode is an error code of Confluent's Schema Registry API.
type SchemaCode int

// Schema error codes.
const (
	SubjectNotFound       SchemaCode = 40401
	VersionNotFound       SchemaCode = 40402
	SchemaNotFound        SchemaCode = 40403
	SubjectSoftDeleted    SchemaCode = 40404
	SubjectNotSoftDeleted SchemaCode = 40405
	VersionSoftDeleted    SchemaCode = 40406
	VersionNotSoftDeleted SchemaCode = 40407
	SubjectHasNoConfig    SchemaCode = 40408
	SubjectHasNoMode      SchemaCode = 40409
	IncompatibleSchema    SchemaCode = 409
	InvalidSchema         SchemaCode = 42201
	InvalidVersion        SchemaCode = 42202
	InvalidCompatibility  SchemaCode = 42203
	InvalidMode           SchemaCode = 42204
	OperationNotPermitted SchemaCode = 42205
	ReferenceExists       SchemaCode = 42206
	InvalidSubject        SchemaCode = 42208
	SchemaTooLarge        SchemaCode = 42209
)

// Errorf returns a *SchemaError.
func (c SchemaCode) Errorf(format string, args ...any) error {
	return &SchemaError{c, fmt.Sprintf(format, args...)}
}

// Status returns the HTTP status, which is the code's first three digits.
func (c SchemaCode) Status() int {
	if c < 1000 {
		return int(c)
	}
	return int(c / 100)
}

// SchemaError is a registry's rejection. It matches topology.ErrNotFound, ErrConflict or ErrInvalid.
type SchemaError struct {
	Code    SchemaCode `json:"error_code"`
	Message string     `json:"message"`
}

func (e *SchemaError) Error() string { return e.Message }

func (e *SchemaError) Unwrap() error {
	switch e.Code.Status() {
	case 404:
		return topology.ErrNotFound
	case 409:
		return topology.ErrConflict
	}
	return topology.ErrInvalid
}
