package api

import "context"

// Ready returns nil if the contacted broker passes its readiness probe.
func (c *Client) Ready(ctx context.Context) error {
	return c.getJSON(ctx, "/healthz/ready", &struct{}{})
}
