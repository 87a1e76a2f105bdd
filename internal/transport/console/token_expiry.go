package console

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// checkTokens reports the tokens and SQS keys that are in use and expire soon.
func (c *checkup) checkTokens() {
	tokens, err := c.r.Broker.SecurityAdmin.ListTokens(c.r.ctx, c.r.Caller)
	if err != nil {
		c.skip("Tokens and SQS keys: %v.", err)
	}
	now := time.Now()
	for _, t := range tokens {
		if !t.ExpiresSoon(now) {
			continue
		}
		kind := "Token"
		if t.SQS {
			kind = "SQS key"
		}
		cause := fmt.Sprintf("it expires at %s UTC, and clients of user %s may still use it", formatTime(t.Expires.UnixMilli()), t.User)
		c.report(badge{"Expires soon", "warn"}, kind, t.ID, cause, link("/ui/access/tokens", "q", t.ID))
	}
}

// canListTokens is false for an anonymous caller even if authentication is optional.
func (r *request) canListTokens() bool {
	return r.Guard != nil && r.Caller.Principal != "" && r.Can(core.OpAlter, core.ResourceCluster)
}
