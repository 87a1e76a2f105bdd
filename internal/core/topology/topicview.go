package topology

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Change is one field of a patch. As JSON, a field that is absent is not Set, null is Set with a nil Value (back to the
// default), and anything else is Set with that Value.
type Change[T any] struct {
	Set   bool
	Value *T
}

// changeParser is a *Change of any type.
type changeParser interface {
	parse(name string, b json.RawMessage) error
}

// parse reads a field that is present. The error says what is allowed.
func (c *Change[T]) parse(name string, b json.RawMessage) error {
	c.Set, c.Value = true, nil
	if err := json.Unmarshal(b, &c.Value); err != nil {
		want := "an integer"
		switch reflect.TypeFor[T]().Kind() {
		case reflect.String:
			want = "a string"
		case reflect.Bool:
			want = "a boolean"
		}
		return fmt.Errorf("config.%s is %.40s; must be %s, or null for the default", name, b, want)
	}
	return nil
}

// MarshalJSON writes the value. Leaving out a field that is not Set is up to the struct around it (omitzero).
func (c Change[T]) MarshalJSON() ([]byte, error) { return json.Marshal(c.Value) }

// TopicPatch changes settings of a topic: those that are Set, and no others.
type TopicPatch struct {
	RetentionMS        Change[int64]         `json:"retentionMs,omitzero"`
	RetentionBytes     Change[int64]         `json:"retentionBytes,omitzero"`
	MaxRecordBytes     Change[int]           `json:"maxRecordBytes,omitzero"`
	SegmentBytes       Change[int64]         `json:"segmentBytes,omitzero"`
	SegmentMS          Change[int64]         `json:"segmentMs,omitzero"`
	Partitioner        Change[Partitioner]   `json:"partitioner,omitzero"`
	CleanupPolicy      Change[CleanupPolicy] `json:"cleanupPolicy,omitzero"`
	DeleteRetentionMS  Change[int64]         `json:"deleteRetentionMs,omitzero"`
	MinCompactionLagMS Change[int64]         `json:"minCompactionLagMs,omitzero"`
	TimestampType      Change[TimestampType] `json:"timestampType,omitzero"`

	RemoteStorage       Change[bool]  `json:"remoteStorage,omitzero"`
	LocalRetentionMS    Change[int64] `json:"localRetentionMs,omitzero"`
	LocalRetentionBytes Change[int64] `json:"localRetentionBytes,omitzero"`

	RetainUnsettled Change[bool] `json:"retainUnsettled,omitzero"`
	KeepKeyOrder    Change[bool] `json:"keepKeyOrder,omitzero"`

	Kafka      map[string]*string `json:"kafka,omitempty"` // a nil value removes the config
	Partitions int                `json:"-"`               // the new partition count, or 0
	Boundaries []Boundary         `json:"-"`               // if not empty, they replace those of a topic that is being imported

	// FromKafka marks a request of Kafka's protocol. As in Kafka, it may grow a compacted topic or compact
	// one that has grown. Its growth does not need every broker unless the topic has keepKeyOrder.
	FromKafka bool `json:"-"`
	// IsDeclaration makes the partition count and the settings that delete records minimums.
	IsDeclaration bool `json:"-"`
}

// UnmarshalJSON reads a JSON object. Errors name the setting that is wrong or unknown and what is allowed.
func (p *TopicPatch) UnmarshalJSON(b []byte) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(b, &fields); err != nil {
		return errors.New("config must be a JSON object")
	}
	parsers := map[string]func(string, json.RawMessage) error{
		"kafka": func(_ string, b json.RawMessage) error { return json.Unmarshal(b, &p.Kafka) },
	}
	for _, s := range topicSettings {
		parsers[s.Name] = s.fieldOf(p).Addr().Interface().(changeParser).parse
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		parse := parsers[name]
		if parse == nil {
			return fmt.Errorf("config has the unknown setting %q; expected %s", name, strings.Join(slices.Sorted(maps.Keys(parsers)), ", "))
		}
		if err := parse(name, fields[name]); err != nil {
			return err
		}
	}
	return nil
}

// Apply is c with the changes of p. Neither shares memory with the result that anybody may write to: values of settings
// are never changed in place.
func (p TopicPatch) Apply(c TopicConfig) TopicConfig {
	kafka := map[string]string{}
	maps.Copy(kafka, c.KafkaConfigs())
	for _, s := range topicSettings {
		if s.IsChangedBy(p) {
			s.fieldOf(&c).Set(s.fieldOf(&p).FieldByName("Value"))
			delete(kafka, s.KafkaName) // a new value replaces the old one's text
		}
	}
	for name, value := range p.Kafka {
		if delete(kafka, name); value != nil {
			kafka[name] = *value
		}
	}
	if c.Kafka = nil; len(kafka) > 0 {
		c.Kafka = &kafka
	}
	return c
}

// Over is c where it says something, and defaults where it does not. It runs for writes, so it names
// each field instead of reflecting on topicSettings.
func (c TopicConfig) Over(defaults TopicConfig) TopicConfig {
	orDefault(&c.RetentionMS, defaults.RetentionMS)
	orDefault(&c.RetentionBytes, defaults.RetentionBytes)
	orDefault(&c.MaxRecordBytes, defaults.MaxRecordBytes)
	orDefault(&c.SegmentBytes, defaults.SegmentBytes)
	orDefault(&c.SegmentMS, defaults.SegmentMS)
	orDefault(&c.Partitioner, defaults.Partitioner)
	orDefault(&c.CleanupPolicy, defaults.CleanupPolicy)
	orDefault(&c.DeleteRetentionMS, defaults.DeleteRetentionMS)
	orDefault(&c.MinCompactionLagMS, defaults.MinCompactionLagMS)
	orDefault(&c.TimestampType, defaults.TimestampType)
	orDefault(&c.RemoteStorage, defaults.RemoteStorage)
	orDefault(&c.LocalRetentionMS, defaults.LocalRetentionMS)
	orDefault(&c.LocalRetentionBytes, defaults.LocalRetentionBytes)
	orDefault(&c.RetainUnsettled, defaults.RetainUnsettled)
	orDefault(&c.KeepKeyOrder, defaults.KeepKeyOrder)
	orDefault(&c.Kafka, defaults.Kafka)
	return c
}

func orDefault[T any](v **T, def *T) {
	if *v == nil {
		*v = def
	}
}

// Equal reports whether c and o have the same settings.
func (c TopicConfig) Equal(o TopicConfig) bool { return reflect.DeepEqual(c, o) }

// Bounds of the settings of a topic.
const (
	MinSegmentBytes = 64 << 10
	MaxSegmentBytes = 1 << 40
	MinSegmentMS    = 1000
	MaxSettingMS    = math.MaxInt64 / int64(time.Millisecond)
	MaxKafkaConfigs = 80 // entries of TopicConfig.Kafka, about twice as many as Kafka 4.4 has
)

// CheckTopicConfig refuses values of settings that cannot work, with ErrInvalid and a text that names the setting, the
// value and what is allowed. maxRecordBytes bounds the setting of that name, unless a Kafka client set it.
func CheckTopicConfig(c TopicConfig, maxRecordBytes int) error {
	return CheckTopicChange(TopicConfig{}, c, maxRecordBytes)
}

// CheckTopicChange is CheckTopicConfig for the values that differ from old. A stored value that is no
// longer valid thus blocks no other change.
func CheckTopicChange(old, c TopicConfig, maxRecordBytes int) error {
	if _, ok := c.KafkaConfigs()[ConfigMaxMessageBytes]; ok {
		maxRecordBytes = math.MaxInt32
	}
	for _, s := range topicSettings {
		n, isNumber := s.Value(c).(int64)
		if !isNumber || s.Value(old) == n {
			continue
		}
		if s.Name == "maxRecordBytes" {
			s.Max = int64(maxRecordBytes)
		}
		if err := s.checkBounds(n); err != nil {
			return err
		}
	}
	if n := len(c.KafkaConfigs()); n > max(MaxKafkaConfigs, len(old.KafkaConfigs())) {
		return fmt.Errorf("%w config: %d Kafka configs; the limit is %d", ErrInvalid, n, MaxKafkaConfigs)
	}
	if c.RemoteStorage != nil && *c.RemoteStorage && c.Compacts() {
		return fmt.Errorf("%w config: a compacted topic cannot have remoteStorage (remote.storage.enable)", ErrInvalid)
	}
	if c.RetainsUnsettled() && c.Compacts() {
		return fmt.Errorf("%w config: a compacted topic cannot have retainUnsettled, because compaction removes unsettled records", ErrInvalid)
	}
	least, most := c.compactionLags()
	if oldLeast, oldMost := old.compactionLags(); most > 0 && least > most && (least != oldLeast || most != oldMost) {
		return fmt.Errorf("%w config: the minimum compaction lag, %d ms, exceeds %s=%d", ErrInvalid, least, ConfigMaxCompactionLagMS, most)
	}
	for _, s := range topicSettings {
		if word, isWord := s.Value(c).(string); isWord && !slices.Contains(s.Keywords, word) {
			return fmt.Errorf("%w config: %s is %.40q; must be one of %q", ErrInvalid, s.Name, word, s.Keywords)
		}
	}
	return nil
}

// compactionLags returns the minimum and maximum lag in ms, each 0 if it is not set.
func (c TopicConfig) compactionLags() (least, most int64) {
	return *cmp.Or(c.MinCompactionLagMS, new(int64)), c.Rules().MaxCompactionLagMS()
}
