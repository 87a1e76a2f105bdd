package link

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/cli/accounts"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/spf13/cobra"
)

var errNoStandby = errors.New("name the standby with --broker or --context, and log in as an administrator")

// readStandby returns the accounts of the cluster that the connection flags name. It never tries the
// default address, because the check also runs before that cluster exists.
func (a commands) readStandby(c *cobra.Command) (*source.Accounts, error) {
	if !a.conn.NamesBroker() {
		return nil, errNoStandby
	}
	client, err := a.conn.Client(c)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	removed, err := accounts.ReadRemoved(c.Context(), client)
	if err != nil {
		return nil, err
	}
	return source.ReadAccounts(c.Context(), client, removed.HasACL)
}

// requireLogins fails unless it is known that no client would be locked out.
func requireLogins(checks []*source.Check) error {
	for _, c := range checks {
		switch {
		case len(c.Logins.LockedOut) > 0:
			return errors.New("the standby would lock out some clients")
		case len(c.Logins.Unknown) > 0:
			return errors.New("not all logins could be compared")
		}
	}
	return nil
}

func describeLogins(text *strings.Builder, l *source.Logins) {
	var tokens, lockouts []string
	for _, t := range l.Tokens {
		tokens = append(tokens, fmt.Sprintf("%s: %s, until %s", command.PrintableID(t.User), source.TokenName(t), t.Expires.UTC().Format(time.RFC3339)))
	}
	for _, lockout := range l.LockedOut {
		lockouts = append(lockouts, command.PrintableID(lockout.Principal)+": "+lockout.Reason)
	}
	section(text, "Tokens and SQS keys that must be imported here, because a link copies none", tokens)
	section(text, "The standby would lock out", lockouts)
	section(text, "Logins that were not compared", l.Unknown)
	if len(lockouts)+len(l.Unknown) == 0 {
		text.WriteString("The standby has every user and token. To compare their secrets too, run \"broker apply --check\" at both sites.\n")
	}
}
