package guard

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// FeedAuthenticator verifies feed tokens, which a core.Authenticator rejects.
type FeedAuthenticator interface {
	AuthenticateFeed(secret string) (*core.FeedGrant, error)
}

var errOtherFeed = &core.RejectedToken{
	Rejection: fmt.Errorf("%w: the feed token is for another topic", topology.ErrUnauthenticated),
	Reason:    "feed",
}

func isFeedToken(cr core.Credentials) bool { return strings.HasPrefix(cr.Token, core.FeedTokenPrefix) }

// HasFeedToken reports whether the request for a stream presents a feed token, valid or not.
func HasFeedToken(r *http.Request) bool {
	cr, err := credentialsOf(r, streamRoute)
	return err == nil && isFeedToken(cr)
}

// admitFeed is Admit for a feed token on the stream of a topic.
//
// The connection does not count toward those of the principal, which one visitor could use up with idle
// ones. It is bounded by its streams, and without any it counts as unauthenticated; see httpd.Admit.
func (g *Guard) admitFeed(c core.Caller, cr core.Credentials, topic string) (core.Caller, error) {
	grant, err := g.Feeds.AuthenticateFeed(cr.Token)
	if err == nil && grant.Topic != topic {
		err = errOtherFeed
	}
	if err != nil {
		g.auditFailure(cr, err)
		return c, err
	}
	c.Principal = grant.Principal
	c.Origin = originOf(cr, c.Origin)
	c.Origin.Subject = grant.Subject
	c.Origin.Groups = grant.Groups
	c.Feed = &grant.FeedScope
	return c, g.Authorizer.Authorize(c, core.OpRead, core.ResourceTopic, topic)
}
