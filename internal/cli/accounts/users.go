package accounts

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
)

func (a commands) whoamiCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "whoami", Short: "Print the principal that your credentials identify",
		Long:    "Print the principal that your credentials identify. The groups of a JWT follow on stderr, as ACLs name them.",
		Example: "  broker whoami --context prod\n  broker whoami --token-file ann.token --json",
		Args:    cobra.NoArgs,
	}
	asJSON := c.Flags().Bool("json", false, "print JSON")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
		identity, raw, err := client.Identity(ctx)
		if err != nil {
			return command.Explain(err, "whoami")
		}
		if *asJSON {
			return a.PrintJSON(raw)
		}
		if _, err := fmt.Fprintln(a.Out, identity.Principal); err != nil {
			return err
		}
		for _, group := range identity.Groups {
			a.Notef("%s%s", core.GroupPrefix, group)
		}
		if identity.Groups != nil && len(identity.Groups) == 0 {
			a.Notef("This token has no groups. They come only from the claim that oidc-groups-claim names, and never from Kubernetes.")
		}
		return nil
	})
	return c
}

func (a commands) usersCommand() *cobra.Command {
	list := command.List(a.conn, "users", (*apiclient.Client).Users, func(users []core.UserInfo) *command.Table {
		t := command.NewTable("NAME", "UPDATED")
		for _, u := range users {
			t.Row(u.Name, u.Updated.UTC().Format(time.RFC3339))
		}
		return t
	})
	return command.Group("users", "Manage users",
		`Users log in with a password or an API token. Grant them access with "broker acls add".`,
		list, a.passwordCommand("create", "Create a user", false), a.passwordCommand("passwd", "Change a user's password", true),
		a.usersDeleteCommand())
}

// passwordCommand sets the password of a new or an existing user. The API does not distinguish the
// two, so the command checks first: a typo must not reset a password or add an account.
func (a commands) passwordCommand(verb, short string, wantExisting bool) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: verb + " USER", Short: short,
		Long:    short + ". Without --new-password-file, a random password is printed to stdout.",
		Example: fmt.Sprintf("  broker users %s alice > alice.txt\n  broker users %[1]s alice --new-password-file alice.txt", verb),
		Args:    cobra.ExactArgs(1),
	}
	c.Flags().StringVar(&file, "new-password-file", "", "`FILE` with the password to set; - for stdin")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) (err error) {
		name, password := args[0], rand.Text()
		if c.Flags().Changed("new-password-file") {
			if password, err = a.ReadSecret(file); err != nil {
				return command.Usagef(c, "--new-password-file: %w", err)
			}
		}
		users, _, err := client.Users(ctx)
		switch exists := slices.ContainsFunc(users, func(u core.UserInfo) bool { return u.Name == name }); {
		case err != nil:
			return command.Explain(err, "users")
		case exists && !wantExisting:
			return fmt.Errorf("user %s already exists; change its password with 'broker users passwd'", name)
		case !exists && wantExisting:
			return fmt.Errorf("unknown user %s; see 'broker users list'", name)
		}
		if err := client.PutUser(ctx, name, password); err != nil {
			return command.Explain(err, "user "+name)
		}
		a.Notef("Saved user %s.", name)
		if file == "" {
			_, err = fmt.Fprintln(a.Out, password)
		}
		return err
	})
	return c
}

func (a commands) usersDeleteCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "delete USER", Aliases: []string{"rm"}, Short: "Delete a user with its tokens, ACLs and quota",
		Long:    "Delete a user with its ACLs and quota, and revoke its tokens.\nThe command counts them and asks first.",
		Example: `  broker users delete alice --yes`,
		Args:    cobra.ExactArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
			check := func(name string) (string, error) {
				access, err := countAccess(ctx, client, name)
				return access, command.Explain(err, "user "+name)
			}
			return a.DeleteEach(ctx, names, yes, "and any quota", check, func(name string) error {
				err := client.DeleteUser(ctx, name)
				if err == nil {
					a.Notef("Deleted user %s.", name)
				}
				return command.Explain(err, "user "+name)
			})
		}),
	}
	command.YesFlag(c, &yes)
	return c
}

// countAccess describes the tokens and ACLs that are deleted with a user.
func countAccess(ctx context.Context, client *apiclient.Client, name string) (string, error) {
	users, _, err := client.Users(ctx)
	if err != nil {
		return "", err
	}
	if !slices.ContainsFunc(users, func(u core.UserInfo) bool { return u.Name == name }) {
		return "", fmt.Errorf("user %s not found", name)
	}
	tokens, _, err := client.Tokens(ctx)
	if err != nil {
		return "", err
	}
	acls, _, err := client.ACLs(ctx)
	tokens = slices.DeleteFunc(tokens, func(t core.TokenInfo) bool { return t.User != name })
	acls = slices.DeleteFunc(acls, func(acl core.ACL) bool { return acl.Principal != "User:"+name })
	return units.Count(len(tokens), "token") + ", " + units.Count(len(acls), "ACL"), err
}
