// Command broker is Skein: the broker itself (dev, serve) and the client to it (produce, consume, topics, groups,
// cluster, bench). Only this package wires constructors together and ends the process.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"
	_ "time/tzdata" // for $TZ in the image, which has no zone files

	"github.com/skeinmq/skein/internal/cli"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/node"
	"github.com/spf13/cobra"
)

// flushTimeout is how long a blocked log output delays the end of a server.
const flushTimeout = 5 * time.Second

func main() {
	root, signals := root(), []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	called, _, err := root.Find(os.Args[1:])
	if !signal.Ignored(syscall.SIGHUP) && (err != nil || called.Name() != "monitor") { // nohup ignores it, and the monitor reads its settings again
		signals = append(signals, syscall.SIGHUP) // the terminal is gone: dev removes its data, a consumer leaves its group
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	err = root.ExecuteContext(ctx)
	if err != nil {
		fmt.Fprintln(errorOutput(), "broker: "+err.Error())
	}
	stderr.Flush(flushTimeout)
	if err != nil {
		os.Exit(command.ExitCode(err)) //nolint:gocritic // stop has nothing left to do
	}
}

// errorOutput returns where the last error goes. A server must exit even if its log is blocked.
// Any other command waits for its reader, which may be a pager.
func errorOutput() io.Writer {
	if hasLogger.Load() {
		return stderr
	}
	return os.Stderr
}

func root() *cobra.Command {
	cmd := command.Group("broker", "Skein, a clustered message broker", `Skein is a message broker for job queues and event streams: a durable, ordered
log, which workers, consumer groups and Kafka clients read.

Start one for development, then produce and consume:

  broker dev
  echo '{"productId":123,"units":-5}' | broker produce product-stock --key 123
  broker consume product-stock --group g1 -n 1

Or run a command for each record, as a job of a queue:

  broker queues work restock --topic product-stock --num 1 -- cat

In containers, "broker serve" takes all settings from the environment.`)
	version, help := cmd.Flags().Bool("version", false, "print the version"), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *version {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), buildInfo())
			return err
		}
		return help(cmd, args)
	}
	cmd.AddGroup(&cobra.Group{ID: "server", Title: "Run a broker:"}, &cobra.Group{ID: "client", Title: "Use a broker:"})
	dev, serve := requireUnix(runtime.GOOS, devCommand()), requireUnix(runtime.GOOS, serveCommand())
	for _, c := range []*cobra.Command{dev, serve, healthCommand(), monitorCommand()} {
		c.GroupID = "server"
		cmd.AddCommand(c)
	}
	for _, c := range cli.Commands(cli.Options{LinkConverter: node.LinkConverter}) {
		c.GroupID = "client"
		cmd.AddCommand(c)
	}
	cmd.AddCommand(versionCommand())
	command.Finish(cmd)
	return cmd
}
