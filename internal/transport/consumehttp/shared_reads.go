package consumehttp

import (
	"net/url"

	"github.com/skeinmq/skein/internal/core"
)

// ParseRead parses the limits and options that all reads share, for a route of another package.
func (a *API) ParseRead(q url.Values, e *core.Encoding) (core.FetchLimits, error) {
	if err := a.applyDecode(q, e); err != nil {
		return core.FetchLimits{}, err
	}
	return parseLimits(q)
}
