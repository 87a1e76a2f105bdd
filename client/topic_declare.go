package client

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// TopicSettings are the settings for [Client.DeclareTopic]. What they leave out keeps the topic's value,
// which is the default in a new topic.
type TopicSettings struct {
	// Partitions is a minimum. A smaller topic grows, which moves keys: see [Client.GrowTopic]. A larger
	// one keeps its partitions, and a warning is logged.
	Partitions int `json:"partitions,omitempty"`
	// Config has the fields of TopicConfig in the HTTP API, such as "segmentMs": "1d" and
	// "cleanupPolicy": "compact". A value is a string, a number, a bool, a time.Duration, or nil for the default.
	Config map[string]any `json:"config,omitempty"`
}

// DeclareTopic creates a topic, or changes the given settings of an existing one. It fails if one of them
// cannot be applied, such as another partitioner. The settings that delete records, such as retentionMs, are
// minimums: a topic that keeps more stays as it is, and a warning is logged.
// If nothing differs, the caller needs only the permission to describe the topic.
func (c *Client) DeclareTopic(ctx context.Context, topic string, s TopicSettings) error {
	err := checkTopic(topic)
	if err != nil {
		return &notSentError{err}
	}
	s.Config = maps.Clone(s.Config)
	for name, value := range s.Config {
		if d, ok := value.(time.Duration); ok {
			s.Config[name] = d.String() // as a number, it would be read as milliseconds
		}
	}
	_, err = json.Marshal(s)
	if err != nil {
		return &notSentError{invalid("Config: %w", err)}
	}

	warnOfPartitions := sync.OnceFunc(func() {
		c.importantLog().Warn("the topic has more partitions than declared", "topic", topic, "declared", s.Partitions)
	})
	compare := func(current []byte) difference { return compareTopic(s, current, warnOfPartitions) }
	write := func() error { return c.writeTopic(ctx, topic, s, warnOfPartitions) }
	return c.declare(ctx, topicPath(topic), compare, write)
}

func topicPath(topic string) string { return "/v1/topics/" + url.PathEscape(topic) }

// compareTopic calls onLarger if the topic has more partitions than declared.
func compareTopic(s TopicSettings, description []byte, onLarger func()) difference {
	var current TopicSettings
	if json.Unmarshal(description, &current) != nil || current.Partitions < max(s.Partitions, 1) || s.Partitions < 0 {
		return difference{found: true}
	}
	if s.Partitions > 0 && current.Partitions > s.Partitions {
		onLarger()
	}
	return compareSettings(s.Config, current.Config)
}

func (c *Client) writeTopic(ctx context.Context, topic string, s TopicSettings, onLarger func()) error {
	creation := struct {
		Name string `json:"name"`
		TopicSettings
	}{topic, s}
	res, err := c.sendRepeatable(ctx, jsonCall(http.MethodPost, "/v1/topics", creation))
	if err != nil && !isStatus(err, http.StatusConflict) {
		return err
	}
	if s.Partitions == 0 && len(s.Config) == 0 {
		return nil
	}
	// A creation ignores nil values when it compares the settings of an existing topic.
	restoresDefault := slices.Contains(slices.Collect(maps.Values(s.Config)), nil)
	created := err == nil && res.status == http.StatusCreated
	matches := err == nil && !restoresDefault
	if created || matches {
		return nil
	}
	err = c.changeTopic(ctx, topic, s, onLarger)
	c.refresh()
	return err
}

// changeTopic lets the broker decide which values stay, because an operator may raise one at any time.
func (c *Client) changeTopic(ctx context.Context, topic string, s TopicSettings, onLarger func()) error {
	change := struct {
		TopicSettings
		Declaration bool `json:"declaration"`
	}{s, true}
	res, err := c.sendRepeatable(ctx, jsonCall(http.MethodPatch, topicPath(topic), change))
	if err != nil {
		return err
	}
	var result struct {
		Partitions      int
		Kept            []string
		EffectiveConfig map[string]json.RawMessage
	}
	_ = json.Unmarshal(res.body, &result) // only warnings depend on it
	if s.Partitions > 0 && result.Partitions > s.Partitions {
		onLarger()
	}
	for _, name := range result.Kept {
		value := strings.Trim(string(result.EffectiveConfig[name]), `"`)
		c.importantLog().Warn("the topic keeps more records than declared", "topic", topic, "setting", name, "value", value)
	}
	return nil
}
