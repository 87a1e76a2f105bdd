package apiclient

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
)

func transactionPath(id string) string { return "/v1/transactions/" + url.PathEscape(id) }

// Transactions lists the unfinished Kafka transactions, or with all set every transactional id.
func (c *Client) Transactions(ctx context.Context, all bool) ([]core.Transaction, json.RawMessage, error) {
	path := "/v1/transactions"
	if all {
		path += "?state=all"
	}
	list, raw, err := getRaw[struct{ Transactions []core.Transaction }](ctx, c, path)
	return list.Transactions, raw, err
}

// Transaction describes a transactional id.
func (c *Client) Transaction(ctx context.Context, id string) (core.Transaction, json.RawMessage, error) {
	return getRaw[core.Transaction](ctx, c, transactionPath(id))
}

// AbortTransaction aborts the open transaction of an id. Status 409 means that it has none.
func (c *Client) AbortTransaction(ctx context.Context, id string) error {
	return c.exec(ctx, http.MethodPost, transactionPath(id)+"/abort", nil)
}
