package apiclient

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
)

func (c *Client) Topics(ctx context.Context) ([]core.TopicInfo, json.RawMessage, error) {
	list, raw, err := getRaw[struct{ Topics []core.TopicInfo }](ctx, c, "/v1/topics")
	return list.Topics, raw, err
}

// ListedTopic is a topic with its size and write rate.
type ListedTopic struct {
	core.TopicInfo
	Usage *struct { // nil if it is unknown
		Bytes            int64
		RecordsPerSecond float64
	}
}

// TopicsWithUsage is like Topics, but the broker asks all leaders for the topics' usage.
func (c *Client) TopicsWithUsage(ctx context.Context) ([]ListedTopic, json.RawMessage, error) {
	type response struct{ Topics []ListedTopic }
	list, raw, err := getRaw[response](ctx, c, "/v1/topics?usage=true")
	if StatusOf(err) == http.StatusBadRequest { // during an upgrade, from a broker that lacks the parameter
		list, raw, err = getRaw[response](ctx, c, "/v1/topics")
	}
	return list.Topics, raw, err
}

// Topic describes a topic and its partitions.
func (c *Client) Topic(ctx context.Context, name string) (core.TopicInfo, json.RawMessage, error) {
	return getRaw[core.TopicInfo](ctx, c, "/v1/topics/"+url.PathEscape(name))
}

// TopicRetention reports which queues and jobs keep the records of a topic.
func (c *Client) TopicRetention(ctx context.Context, name string) (core.TopicRetention, json.RawMessage, error) {
	return getRaw[core.TopicRetention](ctx, c, "/v1/topics/"+url.PathEscape(name)+"/retention")
}

// NewTopic is a topic to create. Zero values select the broker's defaults.
type NewTopic struct {
	Name       string         `json:"name"`
	Partitions int            `json:"partitions,omitempty"`
	Config     map[string]any `json:"config,omitempty"`
}

// CreateTopic creates a topic. If an identical topic exists, created is false. Status 409 means
// that it exists with other settings.
func (c *Client) CreateTopic(ctx context.Context, t NewTopic) (topic core.TopicInfo, created bool, err error) {
	status, err := c.Call(ctx, http.MethodPost, "/v1/topics", t, &topic)
	return topic, status == http.StatusCreated, err
}

// UpdateTopic changes a topic's settings and, unless partitions is 0, raises its partition count.
// A nil value restores the default.
func (c *Client) UpdateTopic(ctx context.Context, name string, partitions int, config map[string]any) (topic core.TopicInfo, err error) {
	return c.patchTopic(ctx, name, topicPatch{Partitions: partitions, Config: config})
}

type topicPatch struct {
	Partitions int            `json:"partitions,omitempty"`
	Config     map[string]any `json:"config"`
	DryRun     bool           `json:"dryRun,omitempty"`
}

func (c *Client) patchTopic(ctx context.Context, name string, patch topicPatch) (core.TopicInfo, error) {
	return call[core.TopicInfo](ctx, c, http.MethodPatch, "/v1/topics/"+url.PathEscape(name), patch)
}

// ValidateNewTopic returns the error that creating t would return, unless the topic exists.
func (c *Client) ValidateNewTopic(ctx context.Context, t NewTopic) error {
	_, err := c.Call(ctx, http.MethodPost, "/v1/topics", struct {
		NewTopic
		DryRun bool `json:"dryRun"`
	}{t, true}, nil)
	return err
}

// ValidateTopicUpdate returns the topic as UpdateTopic would leave it.
func (c *Client) ValidateTopicUpdate(ctx context.Context, name string, partitions int, config map[string]any) (core.TopicInfo, error) {
	return c.patchTopic(ctx, name, topicPatch{Partitions: partitions, Config: config, DryRun: true})
}

// DeleteTopic deletes a topic with its records and committed offsets.
func (c *Client) DeleteTopic(ctx context.Context, name string) error {
	return c.exec(ctx, http.MethodDelete, "/v1/topics/"+url.PathEscape(name), nil)
}
