package restore

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// inspectAccounts returns what a cluster says about its accounts.
func inspectAccounts(ctx context.Context, client *apiclient.Client) (state receiver.AccountsState, _ error) {
	_, err := client.Call(ctx, http.MethodGet, "/v1/restore/accounts", nil, &state)
	switch apiclient.StatusOf(err) {
	case http.StatusNotFound: // a broker of the previous release
		return receiver.AccountsState{Used: true}, nil
	case http.StatusUnauthorized, http.StatusForbidden: // the restore is rejected too, and says why
		return receiver.AccountsState{Used: true}, nil
	}
	return state, err
}

// addAccounts adds the accounts of a cut, unless the target may have had them before. A user, token or
// ACL that it lacks was then removed on purpose (A15).
func (p *Plan) addAccounts(req Request, accounts manifest.Accounts, target Target) error {
	switch {
	case p.Partial, req.SkipAccounts, accounts.IsZero():
	case p.Cut.Cluster == target.Cluster:
		p.Notes = append(p.Notes, "Accounts are not restored, because this cluster made the backup. Its users, tokens, ACLs and quotas stay as they are.")
	case target.AccountsErr != nil:
		return fmt.Errorf("find out whether accounts were restored before: %w\nTo restore without them, use --skip accounts", target.AccountsErr)
	case target.Accounts.Restored:
		p.Notes = append(p.Notes, "Accounts are not restored again: this cluster already got them from a backup. Its users, tokens, ACLs and quotas stay as they are.")
	case target.Accounts.Used && target.hasTopicsOfAnotherCluster():
		// Brokers up to 0.10.0 do not record a restore of accounts, and drop that record.
		p.Notes = append(p.Notes, "Accounts are not restored, because this cluster has restored topics, and has had accounts that may be from a backup. "+
			"Its users, tokens, ACLs and quotas stay as they are.")
	default:
		p.Shared.Accounts = accounts
	}
	return nil
}

// hasTopicsOfAnotherCluster reports whether a topic was restored from another cluster's backup.
func (t Target) hasTopicsOfAnotherCluster() bool {
	return slices.ContainsFunc(t.Topics, func(topic topology.Topic) bool {
		key, isRestored := strings.CutPrefix(topic.Import.Source, "cuts/")
		return isRestored && !strings.HasPrefix(key, t.Cluster+"/")
	})
}
