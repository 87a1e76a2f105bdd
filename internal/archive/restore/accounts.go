package restore

import (
	"context"
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/manifest"
)

// inspectAccounts returns what a cluster says about its accounts.
func inspectAccounts(ctx context.Context, client *apiclient.Client) (state receiver.AccountsState, _ error) {
	_, err := client.Call(ctx, http.MethodGet, "/v1/restore/accounts", nil, &state)
	switch apiclient.StatusOf(err) {
	case http.StatusNotFound:
		return state, fmt.Errorf("upgrade the brokers first: %w", err)
	case http.StatusUnauthorized, http.StatusForbidden: // the restore is rejected too, and says why
		return state, nil
	}
	return state, err
}

// addAccounts adds the accounts of a cut, unless the target may lack one because it was removed (A15).
func (p *Plan) addAccounts(req Request, accounts manifest.Accounts, target Target) error {
	const remedy = " Its users, tokens, ACLs and quotas stay as they are. Create any missing ones yourself."
	switch {
	case p.Partial, req.SkipAccounts, accounts.IsZero():
	case p.Cut.Cluster == target.Cluster:
		p.Notes = append(p.Notes, "Accounts are not restored, because this cluster made the backup."+remedy)
	case target.AccountsErr != nil:
		return fmt.Errorf("find out whether the cluster has removed accounts: %w\nTo restore without them, use --skip accounts", target.AccountsErr)
	case target.Accounts.MayHaveRemovals:
		p.Notes = append(p.Notes, "Accounts are not restored, because this cluster already got some from a backup, or may have removed some."+remedy)
	default:
		p.Shared.Accounts = accounts
	}
	return nil
}
