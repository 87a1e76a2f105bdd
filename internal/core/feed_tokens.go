package core

import (
	"time"

	"github.com/google/uuid"
)

// FeedTokenPrefix begins a feed token. An API token's ID is never "feed", so Authenticate rejects it.
const FeedTokenPrefix = "skein_feed_"

// FeedScope is all that a feed token may read: the records with one key, in the stream of one topic.
type FeedScope struct {
	Topic   string
	TopicID uuid.UUID // a later topic of the same name is another feed
	Key     string
}

// FeedGrant is the content of a valid feed token. Its holder has the ACLs of the token's creator,
// within the scope.
type FeedGrant struct {
	FeedScope
	Principal string
	Subject   string     // see Origin
	Groups    UserGroups // see Origin
}

// FeedToken is a new feed token. Secret must not be logged.
type FeedToken struct {
	Topic   string    `json:"topic"`
	Key     string    `json:"key"`
	Expires time.Time `json:"expires"`
	Secret  string    `json:"secret"`
}
