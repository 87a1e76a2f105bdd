package accounts

import (
	"context"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/spf13/cobra"
)

func (a commands) tokensCommand() *cobra.Command {
	list := command.List(a.conn, "tokens", (*apiclient.Client).Tokens, func(tokens []core.TokenInfo) *command.Table {
		t := command.NewTable("ID", "USER", "EXPIRES", "TYPE", "DESCRIPTION", "LAST USED", "WARNING")
		for _, token := range tokens {
			kind := "bearer"
			if token.SQS {
				kind = "sqs"
			}
			warning := ""
			if token.ExpiresSoon(time.Now()) {
				warning = "expires soon"
			}
			t.Row(token.ID, token.User, token.Expires.UTC().Format(time.RFC3339), kind, strconv.Quote(token.Description), lastUse(token), warning)
		}
		return t
	})
	return command.Group("tokens", "Manage API tokens", "An API token has the permissions of its user until it expires or is revoked.",
		list, a.tokensCreateCommand(), a.tokensGenerateCommand(), a.tokensImportCommand(), a.tokensRevokeCommand())
}

func lastUse(t core.TokenInfo) string {
	switch {
	case !t.LastUsed.IsZero():
		return t.LastUsed.UTC().Format(time.RFC3339)
	case t.Created.IsZero():
		return "unknown"
	}
	return "never"
}

func (a commands) tokensCreateCommand() *cobra.Command {
	var (
		description string
		ttl         time.Duration
		sqs         bool
		asJSON      bool
	)
	c := &cobra.Command{
		Use: "create USER", Short: "Create a token and print its secret",
		Example: `  broker tokens create shop --ttl 7d --description "nightly import" > token.txt
  broker tokens create worker --sqs > sqs.env`,
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		if ttl <= 0 && c.Flags().Changed("ttl") {
			return command.Usagef(c, "--ttl must be greater than 0")
		}
		token, err := client.CreateToken(ctx, args[0], description, ttl, sqs)
		if err != nil {
			return command.Explain(err, "user "+args[0])
		}
		if asJSON {
			return a.PrintJSON(token)
		}
		a.Notef("Token %s expires at %s. Its secret is shown only once.", token.ID, token.Expires.UTC().Format(time.RFC3339))
		return a.printSecret(core.TokenSecret{Secret: token.Secret, SQSKey: token.SQSKey})
	})
	c.Flags().StringVar(&description, "description", "", "what the token is for")
	c.Flags().Var(command.DurationFlag(&ttl, 0), "ttl", "how long the token is valid (default 30d; for a user without alter on the cluster 15m, and at most 1h)")
	c.Flags().BoolVar(&sqs, "sqs", false, "create a key for SQS clients instead of a bearer token, and print it as environment variables")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func (a commands) tokensRevokeCommand() *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Aliases: []string{"delete", "rm"}, Short: "Revoke a token",
		Long:    "Revoke a token by its ID, or an SQS key by its access key ID.",
		Example: `  broker tokens revoke "$(jq -r .id token.json)"`,
		Args:    cobra.ExactArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			if err := client.RevokeToken(ctx, args[0]); err != nil {
				return command.Explain(err, "token")
			}
			a.Notef("Revoked the token.")
			return nil
		}),
	}
}
