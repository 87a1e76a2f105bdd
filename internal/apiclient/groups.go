package apiclient

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core/topology"
)

func groupPath(name string) string { return "/v1/groups/" + url.PathEscape(name) }

// Groups lists the consumer groups.
func (c *Client) Groups(ctx context.Context) ([]topology.GroupSummary, json.RawMessage, error) {
	list, raw, err := getRaw[struct{ Groups []topology.GroupSummary }](ctx, c, "/v1/groups")
	return list.Groups, raw, err
}

// Group describes a consumer group.
func (c *Client) Group(ctx context.Context, group string) (topology.GroupDetail, json.RawMessage, error) {
	return getRaw[topology.GroupDetail](ctx, c, groupPath(group))
}

// Seek sets committed offsets. Status 409 means that the group has members and Force is not set.
func (c *Client) Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	out, err := call[struct{ Positions []topology.PositionChange }](ctx, c, http.MethodPost, groupPath(group)+"/seek", r)
	return out.Positions, err
}

// DeleteGroup deletes a group and its committed offsets. Status 409 means that it has members.
func (c *Client) DeleteGroup(ctx context.Context, group string) error {
	return c.exec(ctx, http.MethodDelete, groupPath(group), nil)
}

// DeleteGroupTopic deletes a group's offsets in one topic.
func (c *Client) DeleteGroupTopic(ctx context.Context, group, topic string) error {
	return c.exec(ctx, http.MethodDelete, groupPath(group)+"/topics/"+url.PathEscape(topic), nil)
}

// GroupSettings returns a group's retry and dead-letter settings.
func (c *Client) GroupSettings(ctx context.Context, group string) (topology.GroupSettings, json.RawMessage, error) {
	return getRaw[topology.GroupSettings](ctx, c, groupPath(group)+"/config")
}

// PatchGroup changes a group's settings. A nil value restores the default.
func (c *Client) PatchGroup(ctx context.Context, group string, settings map[string]any) (json.RawMessage, error) {
	return call[json.RawMessage](ctx, c, http.MethodPatch, groupPath(group)+"/config", settings)
}

// GroupLag is the lag monitor's evaluation of a group.
type GroupLag struct {
	Group, Status, Cause string
	Lag, Bytes           int64
	Seconds              float64
	Members              int
	Retries              int64
	RecentDeadLetters    int64
	Lost                 int64 // recently, to retention
	Desired              int   `json:"desiredConsumers"`
	Partitions           []PartitionLag
	Queue                *topology.QueueCounts // nil for a consumer group
	OmitsTopics          bool                  // that the caller may not describe
}

// PartitionLag is the lag monitor's evaluation of one partition.
type PartitionLag struct {
	Topic                 string
	Partition             int
	Status, Cause, Member string
	Lag, Bytes            int64
	Seconds               float64
	End                   int64      `json:"logEnd"`
	Window                []struct{} // one entry per recent commit
}

// GroupLag returns a group's lag. Status 404 means that the monitor is disabled or has not
// evaluated the group.
func (c *Client) GroupLag(ctx context.Context, group string) (GroupLag, json.RawMessage, error) {
	return getRaw[GroupLag](ctx, c, groupPath(group)+"/lag")
}

// Blocked lists the records that hold up a group.
func (c *Client) Blocked(ctx context.Context, group string) (topology.BlockedList, json.RawMessage, error) {
	return getRaw[topology.BlockedList](ctx, c, groupPath(group)+"/blocked")
}

// SkipRecord makes a group give up a record. Status 409 means that the group is not waiting for it.
func (c *Client) SkipRecord(ctx context.Context, group string, r topology.SkipRequest) error {
	return c.exec(ctx, http.MethodPost, groupPath(group)+"/skip", r)
}
