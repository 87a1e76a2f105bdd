package client

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// TopicSettings are the settings for [Client.DeclareTopic]. What they leave out keeps the topic's value,
// which is the default in a new topic.
type TopicSettings struct {
	// Partitions can only grow, which moves keys: see [Client.GrowTopic].
	Partitions int `json:"partitions,omitempty"`
	// Config has the fields of TopicConfig in the HTTP API, such as "retentionMs": "7d" and
	// "retainUnsettled": true. A value is a string, a number, a bool, a time.Duration, or nil for the default.
	Config map[string]any `json:"config,omitempty"`
}

// DeclareTopic creates a topic, or changes the given settings of an existing one. It fails if one of them
// cannot be applied, such as fewer partitions or another partitioner.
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
	_, err = c.sendRepeatable(ctx, jsonCall(http.MethodPatch, "/v1/topics/"+url.PathEscape(topic), s))
	c.refresh()
	return err
}
