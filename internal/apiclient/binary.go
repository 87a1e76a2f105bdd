package apiclient

import (
	"context"
	"net/http"
	"net/url"
)

// PostBinary sends an idempotent request with an opaque body, and decodes the JSON response into out.
func (c *Client) PostBinary(ctx context.Context, path string, query url.Values, body []byte, out any) error {
	_, err := c.do(ctx, request{
		method: http.MethodPost, path: path, query: query, header: http.Header{"Content-Type": {"application/octet-stream"}},
		body: body, accept: "application/json", out: out, idempotent: true,
	})
	return err
}
