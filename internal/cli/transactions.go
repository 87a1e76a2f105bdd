package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/apiclient"
	"github.com/spf13/cobra"
)

func (a *app) transactionsCommand() *cobra.Command {
	c := Group("transactions", "Inspect and abort Kafka transactions",
		`Inspect and abort the transactions of Kafka producers. An open transaction holds
back the readers of its partitions until it commits, aborts or times out.`,
		a.transactionsListCommand(), a.transactionsDescribeCommand(), a.transactionsAbortCommand())
	c.Aliases = []string{"transaction", "txn"}
	return c
}

func (a *app) transactionsListCommand() *cobra.Command {
	var all bool
	list := func(client *apiclient.Client, ctx context.Context) ([]core.Transaction, json.RawMessage, error) {
		return client.Transactions(ctx, all)
	}
	c := listCommand(a, "transactions", list, func(transactions []core.Transaction) *table {
		t := newTable("ID", "STATE", ">AGE", ">TIMEOUT", ">PRODUCER", ">EPOCH")
		for _, txn := range transactions {
			t.row(printableID(txn.ID), string(txn.State), a.transactionAge(txn), transactionTimeout(txn), decimal(txn.ProducerID), decimal(int(txn.Epoch)))
		}
		return t
	})
	c.Short = "List open transactions"
	c.Flags().BoolVar(&all, "all", false, "also list transactional ids without an open transaction")
	return c
}

// printableID quotes an id that a terminal would not show as it is. Kafka accepts any string.
func printableID(id string) string {
	if !utf8.ValidString(id) || strings.HasPrefix(id, `"`) || strings.ContainsFunc(id, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(id)
	}
	return id
}

func (a *app) transactionAge(t core.Transaction) string {
	if !t.State.Unfinished() {
		return "-"
	}
	return a.ago(t.Started)
}

func transactionTimeout(t core.Transaction) string {
	return formatDuration(time.Duration(t.TimeoutMS) * time.Millisecond)
}

func (a *app) completeTransactions() completer {
	return a.completeNames(0, func(ctx context.Context, client *apiclient.Client) (ids []string, _ error) {
		list, _, err := client.Transactions(ctx, false)
		for _, t := range list {
			ids = append(ids, t.ID)
		}
		return ids, err
	})
}

func (a *app) transactionsDescribeCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "describe ID...", Short: "Show a transaction's state, partitions and groups",
		Example: `  broker transactions describe billing-0`,
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: a.completeTransactions(),
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, ids []string) error {
			get := func(id string) (core.Transaction, json.RawMessage, error) { return client.Transaction(ctx, id) }
			return describeEach(a, "transaction", ids, asJSON, get, a.describeTransaction)
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func (a *app) describeTransaction(t core.Transaction) error {
	out := bufio.NewWriter(a.Out)
	rows := [][2]string{
		{"Id", printableID(t.ID)}, {"State", string(t.State)}, {"Started", formatTime(t.Started)}, {"Age", a.transactionAge(t)},
		{"Timeout", transactionTimeout(t)}, {"Producer", decimal(t.ProducerID)}, {"Epoch", decimal(int(t.Epoch))},
		{"Coordinator", decimal(t.Coordinator)},
	}
	if len(t.Groups) > 0 {
		rows = append(rows, [2]string{"Groups", strings.Join(t.Groups, ",")})
	}
	if err := fields(out, rows...); err != nil {
		return err
	}
	if len(t.Partitions) > 0 {
		fmt.Fprintln(out)
		partitions := newTable("TOPIC", ">PARTITION")
		for _, p := range t.Partitions {
			partitions.row(p.Topic, decimal(p.Partition))
		}
		if err := partitions.write(out); err != nil {
			return err
		}
	}
	return out.Flush()
}

func (a *app) transactionsAbortCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "abort ID...", Short: "Abort open transactions and fence their producers",
		Long: `Abort open transactions, which discards their records and offsets. Their
producers are fenced, as after a timeout. On a terminal, asks for confirmation.`,
		Example: `  broker transactions abort billing-0 --yes`,
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: a.completeTransactions(),
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, ids []string) error {
			ids = distinct(ids)
			if err := a.confirm(ctx, yes, "Abort "+strings.Join(ids, ", ")+" and discard the uncommitted records?"); err != nil {
				return err
			}
			var failed error
			for _, id := range ids {
				if err := client.AbortTransaction(ctx, id); err != nil {
					failed = errors.Join(failed, explain(err, "transaction "+id))
					continue
				}
				fmt.Fprintf(a.Out, "Transaction %s aborted.\n", printableID(id))
			}
			return failed
		}),
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}
