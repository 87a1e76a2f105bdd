// Package accounts implements the commands for users, API tokens, ACLs and quotas.
package accounts

import (
	"context"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/spf13/cobra"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Commands returns "broker users", "tokens", "acls", "quotas", "accounts" and "whoami".
func Commands(env *command.Env, conn *command.Connection) []*cobra.Command {
	a := commands{env, conn}
	return []*cobra.Command{a.usersCommand(), a.tokensCommand(), a.aclsCommand(), a.quotasCommand(), a.accountsCommand(), a.whoamiCommand()}
}

func (a commands) accountsCommand() *cobra.Command {
	approve := &cobra.Command{
		Use: "approve", Short: "Serve all users again after reviewing the accounts",
		Example: "  broker accounts approve --user admin --password-file admin.txt",
		Args:    cobra.NoArgs,
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			if err := client.ApproveAccounts(ctx); err != nil {
				return command.Explain(err, "accounts")
			}
			a.Notef("The accounts are approved.")
			return nil
		}),
	}
	return command.Group("accounts", "Recover from lost account changes",
		`If the latest changes to users, tokens, ACLs and quotas may be lost, brokers serve only
admin. List them, repeat any missing revocation or password change, and then approve them.`,
		approve)
}
