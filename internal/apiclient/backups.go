package apiclient

import (
	"context"
	"net/http"
	"time"
)

// CreateBackup has the cluster take a cut, waits for it, and decodes its description into cut.
func (c *Client) CreateBackup(ctx context.Context, cut any) error {
	// A cut takes up to ten minutes, and one may be in progress.
	_, err := c.do(ctx, request{method: http.MethodPost, path: "/v1/backups", out: cut, wait: 30 * time.Minute, idempotent: true})
	return err
}

// AdoptStore makes the brokers' object store the cluster's own.
func (c *Client) AdoptStore(ctx context.Context) error {
	_, err := c.do(ctx, request{method: http.MethodPost, path: "/v1/backups/adopt", wait: 20 * time.Second})
	return err
}
