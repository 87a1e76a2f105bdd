package client

import (
	"context"
	"net/http"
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
	_, err := c.send(ctx, anySeed, jsonCall(http.MethodPatch, topicPath(topic), map[string]int{"partitions": partitions}))
	if err != nil {
		return err
	}
	for range 2 { // the first call may join a lookup that predates the change
		_ = c.lookUpTopic(topic).wait(ctx) // the periodic refresh covers a failure
	}
	return nil
}
