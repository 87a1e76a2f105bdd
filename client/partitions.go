package client

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// GrowTopic raises a topic's partition count to partitions. It does nothing if the topic already
// has that many, and fails with [ErrInvalid] if it has more. It makes one attempt, and is safe to
// repeat.
//
// Existing records stay where they are. Each key keeps its order, unless the topic's setting
// keepKeyOrder is false. In that case, producers of other clients switch to the new count within
// about 30 seconds. A compacted topic can grow only while it is empty.
func (c *Client) GrowTopic(ctx context.Context, topic string, partitions int) error {
	if err := checkTopic(topic); err != nil {
		return err
	}
	_, err := c.send(ctx, anySeed, &call{
		method: http.MethodPatch, path: "/v1/topics/" + url.PathEscape(topic),
		header: http.Header{"Content-Type": {"application/json"}}, body: fmt.Appendf(nil, `{"partitions":%d}`, partitions),
	})
	if err != nil {
		return err
	}
	for range 2 { // the first call may join a lookup that predates the change
		_ = c.lookUpTopic(topic).wait(ctx) // the periodic refresh covers a failure
	}
	return nil
}
