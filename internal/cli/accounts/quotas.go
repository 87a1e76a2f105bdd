package accounts

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/spf13/cobra"
)

func (a commands) quotasCommand() *cobra.Command {
	return command.Group("quotas", "Manage quotas",
		"A quota limits one principal on each broker. The quota of '*' is the default.",
		command.List(a.conn, "quotas", (*apiclient.Client).Quotas, quotaTable), a.quotasSetCommand(), a.quotasDeleteCommand())
}

func quotaTable(quotas []core.Quota) *command.Table {
	t := command.NewTable("PRINCIPAL", ">PRODUCE", ">FETCH", ">CONNECTIONS")
	for _, q := range quotas {
		limit := func(n int64, text string) string {
			switch {
			case n != 0:
				return text
			case q.Inherit:
				return "default"
			}
			return "unlimited"
		}
		rate := func(n int64) string { return limit(n, units.FormatSize(n)+"/s") }
		t.Row(q.Principal, rate(q.ProduceBytesPerSecond), rate(q.FetchBytesPerSecond), limit(int64(q.Connections), command.Decimal(q.Connections)))
	}
	return t
}

func (a commands) quotasSetCommand() *cobra.Command {
	var given core.Quota
	c := &cobra.Command{
		Use: "set PRINCIPAL", Short: "Set some limits of a principal and keep its others",
		Example: `  broker quotas set shop --produce-rate 10MiB --connections 100
  broker quotas set '*' --fetch-rate 50MiB`,
		Args: cobra.ExactArgs(1),
	}
	fs := c.Flags()
	fs.Var(command.BytesFlag(&given.ProduceBytesPerSecond, 0), "produce-rate", "produced bytes per second (0: unlimited)")
	fs.Var(command.BytesFlag(&given.FetchBytesPerSecond, 0), "fetch-rate", "fetched bytes per second (0: unlimited)")
	fs.IntVar(&given.Connections, "connections", 0, "open connections (0: unlimited)")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		if !fs.Changed("produce-rate") && !fs.Changed("fetch-rate") && !fs.Changed("connections") {
			return command.Usagef(c, "--produce-rate, --fetch-rate or --connections is required")
		}
		quotas, _, err := client.Quotas(ctx)
		if err != nil {
			return command.Explain(err, "quotas")
		}
		q := core.Quota{Principal: ParsePrincipal(args[0])}
		if i := slices.IndexFunc(quotas, func(old core.Quota) bool { return old.Principal == q.Principal }); i >= 0 {
			q = quotas[i]
		}
		if fs.Changed("produce-rate") {
			q.ProduceBytesPerSecond = given.ProduceBytesPerSecond
		}
		if fs.Changed("fetch-rate") {
			q.FetchBytesPerSecond = given.FetchBytesPerSecond
		}
		if fs.Changed("connections") {
			q.Connections = given.Connections
		}
		if err := client.PutQuota(ctx, q); err != nil {
			return command.Explain(err, "quotas")
		}
		if q.IsEmpty() {
			a.Notef("Removed the quota of %s. The default quota applies, if there is one.", q.Principal)
			return nil
		}
		return quotaTable([]core.Quota{q}).Write(a.Out)
	})
	return c
}

func (a commands) quotasDeleteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "delete PRINCIPAL", Aliases: []string{"rm"}, Short: "Remove a principal's quota",
		Example: `  broker quotas delete shop`,
		Args:    cobra.ExactArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			return command.Explain(client.PutQuota(ctx, core.Quota{Principal: ParsePrincipal(args[0])}), "quotas")
		}),
	}
}
