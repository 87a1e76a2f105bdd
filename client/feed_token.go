package client

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// CreateFeedToken returns a token for a web page. It can only stream the records of topic that have
// exactly this key. The client needs permission to read the topic, which must exist.
//
// The token lasts for ttl, at most an hour. A ttl of 0 means 15 minutes. Brokers store nothing for it,
// so create one whenever a page asks.
func (c *Client) CreateFeedToken(ctx context.Context, topic, key string, ttl time.Duration) (string, error) {
	request := map[string]string{"topic": topic, "key": key}
	if ttl != 0 {
		request["ttl"] = ttl.String()
	}
	var created struct{ Topic, Key, Secret string }
	if err := c.manage(ctx, jsonCall(http.MethodPost, "/v1/tokens", request), &created); err != nil {
		return "", err
	}
	// A token with all of the client's permissions must never reach a page.
	isLimited := created.Key != "" && created.Key == key && created.Topic == topic
	if !isLimited {
		return "", errors.New("client: the broker returned a token that is not limited to the feed")
	}
	return created.Secret, nil
}
