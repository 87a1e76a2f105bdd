package cli

import (
	"context"

	"github.com/skeinmq/skein/internal/transport/apiclient"
	"github.com/spf13/cobra"
)

func (a *app) accountsCommand() *cobra.Command {
	approve := &cobra.Command{
		Use: "approve", Short: "Serve all users again after reviewing the accounts",
		Example: "  broker accounts approve --user admin --password-file admin.txt",
		Args:    cobra.NoArgs,
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			if err := client.ApproveAccounts(ctx); err != nil {
				return explain(err, "accounts")
			}
			a.note("The accounts are approved.")
			return nil
		}),
	}
	return Group("accounts", "Recover from lost account changes",
		`If the latest changes to users, tokens, ACLs and quotas may be lost, brokers serve only
admin. List them, repeat any missing revocation or password change, and then approve them.`,
		approve)
}
