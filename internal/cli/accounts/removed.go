package accounts

import (
	"context"
	"net/http"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/auth"
)

// ReadRemoved returns the users and ACLs that a cluster has removed. It needs alter on the cluster.
func ReadRemoved(ctx context.Context, client *apiclient.Client) (auth.Removed, error) {
	var removed auth.Removed
	_, err := client.Call(ctx, http.MethodGet, "/v1/restore/accounts", nil, &removed)
	if apiclient.StatusOf(err) == http.StatusNotFound { // release 0.10.0 remembers none
		return auth.Removed{}, nil
	}
	return removed, err
}
