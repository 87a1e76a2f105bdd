package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/spf13/cobra"
)

func healthCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the local broker is ready",
		Long: `Exit with status 0 if the local broker is ready.
The container image uses this command as its health check.

By default it reads the same environment variables as "broker serve" and connects
to the metrics port, which responds even when clients exhaust the connection limit.`,
		Example: "  broker health\n  broker health --broker 10.0.0.1:9253",
		Args:    cobra.NoArgs,
	}
	flag := cmd.Flags().String("broker", "", "address of the broker to check [SKEIN_BROKER]")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		addr := cmp.Or(*flag, os.Getenv("SKEIN_BROKER"))
		if addr == "" {
			addr = localMetricsAddr(cmd.Context())
		}
		client, err := apiclient.New(apiclient.Config{Brokers: addr, Timeout: 2 * time.Second})
		if err != nil {
			return err
		}
		defer client.Close()
		if err := client.Ready(cmd.Context()); err != nil {
			return fmt.Errorf("health check failed: %w", err)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), "ready")
		return err
	}
	return cmd
}

// localMetricsAddr returns the metrics address of a broker configured by this environment.
func localMetricsAddr(ctx context.Context) string {
	cfg, err := conf.Load(nil, os.LookupEnv)
	if err != nil {
		// The environment alone may be incomplete if the broker also takes flags.
		return "127.0.0.1:9253"
	}
	if cfg.Bind == "" && cfg.BrokersFile != "" {
		if list, err := (&discovery.File{Path: cfg.BrokersFile}).Ask(ctx); err == nil {
			host, _ := list.Host(cfg.Ordinal)
			cfg.Bind = discovery.BindHost(host)
		}
	}
	if cfg.Bind == "" || net.ParseIP(cfg.Bind).IsUnspecified() {
		cfg.Bind = "127.0.0.1"
	}
	return cfg.Addr(cfg.MetricsPort)
}
