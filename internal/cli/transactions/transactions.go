// Package transactions implements "broker transactions", which inspects and aborts the transactions
// of Kafka producers.
package transactions

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/spf13/cobra"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker transactions".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := commands{env, conn}
	c := command.Group("transactions", "Inspect and abort Kafka transactions",
		`Inspect and abort the transactions of Kafka producers. An open transaction holds
back the readers of its partitions until it commits, aborts or times out.`,
		a.transactionsListCommand(), a.transactionsDescribeCommand(), a.transactionsAbortCommand())
	c.Aliases = []string{"transaction", "txn"}
	return c
}

func (a commands) transactionsListCommand() *cobra.Command {
	var all bool
	list := func(client *apiclient.Client, ctx context.Context) ([]core.Transaction, json.RawMessage, error) {
		return client.Transactions(ctx, all)
	}
	c := command.List(a.conn, "transactions", list, func(transactions []core.Transaction) *command.Table {
		t := command.NewTable("ID", "STATE", ">AGE", ">TIMEOUT", ">PRODUCER", ">EPOCH")
		for _, txn := range transactions {
			t.Row(command.PrintableID(txn.ID), string(txn.State), a.transactionAge(txn), transactionTimeout(txn), command.Decimal(txn.ProducerID), command.Decimal(int(txn.Epoch)))
		}
		return t
	})
	c.Short = "List open transactions"
	c.Flags().BoolVar(&all, "all", false, "also list transactional ids without an open transaction")
	return c
}

func (a commands) transactionAge(t core.Transaction) string {
	if !t.State.Unfinished() {
		return "-"
	}
	return a.Ago(t.Started)
}

func transactionTimeout(t core.Transaction) string {
	return command.FormatDuration(time.Duration(t.TimeoutMS) * time.Millisecond)
}

func (a commands) completeTransactions() command.Completer {
	open := func(client *apiclient.Client, ctx context.Context) ([]core.Transaction, json.RawMessage, error) {
		return client.Transactions(ctx, false)
	}
	return command.CompleteNames(a.conn, open, func(t core.Transaction) string { return t.ID })
}

func (a commands) transactionsDescribeCommand() *cobra.Command {
	return command.Describe(a.conn, &cobra.Command{
		Use: "describe ID...", Short: "Show a transaction's state, partitions and groups",
		Example:           `  broker transactions describe billing-0`,
		ValidArgsFunction: a.completeTransactions(),
	}, "transaction", (*apiclient.Client).Transaction, a.describeTransaction)
}

func (a commands) describeTransaction(t core.Transaction) error {
	out := bufio.NewWriter(a.Out)
	rows := [][2]string{
		{"Id", command.PrintableID(t.ID)}, {"State", string(t.State)}, {"Started", command.FormatTime(t.Started)}, {"Age", a.transactionAge(t)},
		{"Timeout", transactionTimeout(t)}, {"Producer", command.Decimal(t.ProducerID)}, {"Epoch", command.Decimal(int(t.Epoch))},
		{"Coordinator", command.Decimal(t.Coordinator)},
	}
	if len(t.Groups) > 0 {
		rows = append(rows, [2]string{"Groups", strings.Join(t.Groups, ",")})
	}
	fmt.Fprint(out, command.Fields(rows...))
	if len(t.Partitions) > 0 {
		partitions := command.NewTable("TOPIC", ">PARTITION")
		for _, p := range t.Partitions {
			partitions.Row(p.Topic, command.Decimal(p.Partition))
		}
		fmt.Fprint(out, "\n", partitions)
	}
	return out.Flush()
}

func (a commands) transactionsAbortCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "abort ID...", Short: "Abort open transactions and fence their producers",
		Long: `Abort open transactions, which discards their records and offsets. Their
producers are fenced, as after a timeout. It asks first.`,
		Example: `  broker transactions abort billing-0 --yes`,
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: a.completeTransactions(),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, ids []string) error {
			ids = command.Distinct(ids)
			question := fmt.Sprintf("Abort %s and discard an unknown number of uncommitted records?", command.PrintableID(strings.Join(ids, ", ")))
			if err := a.Confirm(ctx, yes, question); err != nil {
				return err
			}
			var failed error
			for _, id := range ids {
				if err := client.AbortTransaction(ctx, id); err != nil {
					failed = errors.Join(failed, command.Explain(err, "transaction "+id))
					continue
				}
				fmt.Fprintf(a.Out, "Transaction %s aborted.\n", command.PrintableID(id))
			}
			return failed
		}),
	}
	command.YesFlag(c, &yes)
	return c
}
