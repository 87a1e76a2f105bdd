package apiclient

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Blocked lists the records that hold up a group.
func (c *Client) Blocked(ctx context.Context, group string) (topology.BlockedList, json.RawMessage, error) {
	return getRaw[topology.BlockedList](ctx, c, groupPath(group)+"/blocked")
}

// SkipRecord makes a group give up a record. Status 409 means that the group is not waiting for it.
func (c *Client) SkipRecord(ctx context.Context, group string, r topology.SkipRequest) error {
	_, err := c.Call(ctx, http.MethodPost, groupPath(group)+"/skip", r, nil)
	return err
}
