// Package records implements "broker produce", "consume" and "transact". Records go through the
// public client library, except where a feature exists only in the HTTP API: idempotency keys,
// conditional appends, schemas and transactions.
package records

import (
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/spf13/cobra"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Commands returns "broker produce", "consume" and "transact".
func Commands(env *command.Env, conn *command.Connection) []*cobra.Command {
	a := commands{env, conn}
	return []*cobra.Command{a.produceCommand(), a.consumeCommand(), a.transactCommand()}
}
