package consumehttp

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// notForFeeds are the parameters that a feed token may not use. A group has state and takes no filter.
// Each choice of partitions would get a shared reader of its own.
var notForFeeds = []string{"group", "consumerId", "partition", "offset"}

var (
	errFeedOfOldTopic = fmt.Errorf("%w: the feed token is for an earlier topic of this name", topology.ErrUnauthenticated)
	errFeedUnchecked  = fmt.Errorf("%w: this broker cannot check a feed token, because its authentication is off", topology.ErrUnavailable)
)

// limitToFeed sets the key of a stream's query to that of the request's feed token, and returns the
// stream's core.StreamRequest.MaySend. It does nothing for a request without such a token.
//
// The filter alone is not enough. It also matches other spellings of a key, such as "ann" in quotes,
// and these may be the keys of other visitors.
func limitToFeed(r *http.Request, t *topology.Topic, q url.Values) (maySend func([]byte) bool, _ error) {
	feed := httpd.CallerOf(r).Feed
	switch {
	case feed == nil && guard.HasFeedToken(r): // the page would show the records of all keys
		return nil, errFeedUnchecked
	case feed == nil:
		return nil, nil
	case feed.TopicID != t.ID:
		return nil, errFeedOfOldTopic
	}
	for _, name := range notForFeeds {
		if q.Has(name) {
			return nil, fmt.Errorf("%w: a feed token cannot be used with %s", topology.ErrForbidden, name)
		}
	}
	q.Set("key", feed.Key)
	return codec.EventHasKey(feed.Key), nil
}
