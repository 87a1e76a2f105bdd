package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/kafka"
	"github.com/skeinmq/skein/internal/lag/zookeeper"
	"github.com/skeinmq/skein/internal/monitor"
	"github.com/spf13/cobra"
)

// lagMakers make the parts of the monitor that need a client of their own.
var lagMakers = monitor.Makers{
	Kafka: func(s lag.KafkaSettings, log zerolog.Logger) (lag.Source, error) { return kafka.New(s, log) },
	ZooKeeper: func(s lag.ZooKeeperSettings, log zerolog.Logger) (lag.Source, error) {
		return zookeeper.NewOffsets(s, log)
	},
	Lease: func(s lag.ZooKeeperSettings, log zerolog.Logger) (lag.Lease, error) {
		return zookeeper.NewLease(s, log)
	},
}

func monitorCommand() *cobra.Command {
	var config, burrow string
	var check, show bool
	cmd := &cobra.Command{
		Use:   "monitor --config FILE",
		Short: "Monitor consumer lag in Kafka and Skein clusters",
		Long: `Monitor the consumer groups of Kafka and Skein clusters. Group status and lag are
available through a Burrow-compatible HTTP API, Prometheus metrics, webhooks and email.

The monitor listens on 127.0.0.1:8000 by default and reloads its configuration on
SIGHUP. See docs/operate/monitor.md for all settings.

Skein brokers also monitor their own groups; see "broker groups lag".`,
		Example: `  broker monitor --config monitor.yaml
  broker monitor --config monitor.yaml --check
  broker monitor --burrow-config burrow.toml --print > monitor.yaml`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (config == "") == (burrow == "") {
				return command.Usage(cmd, errors.New("exactly one of --config and --burrow-config is required"))
			}
			text, name, err := monitorSettings(config, burrow, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			if show {
				_, err := cmd.OutOrStdout().Write(text)
				return err
			}
			m, err := makeMonitor(text, name, cmd.ErrOrStderr())
			if err != nil || check {
				return err
			}
			again := make(chan os.Signal, 1)
			if !signal.Ignored(syscall.SIGHUP) { // as nohup has it
				signal.Notify(again, syscall.SIGHUP)
				defer signal.Stop(again)
			}
			return monitor.Serve(cmd.Context(), m, again, func() (*monitor.Monitor, error) {
				text, name, err := monitorSettings(config, burrow, io.Discard)
				if err != nil {
					return nil, err
				}
				return makeMonitor(text, name, cmd.ErrOrStderr())
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&config, "config", "", "configuration `FILE` (YAML)")
	f.StringVar(&burrow, "burrow-config", "", "Burrow configuration `FILE` (TOML, YAML or JSON) to use instead of --config")
	f.BoolVar(&check, "check", false, "validate the configuration and exit")
	f.BoolVar(&show, "print", false, "print the configuration as YAML, including secrets, and exit")
	return cmd
}

// makeMonitor makes a monitor of settings. It writes mistakes to out, with the name of the file.
func makeMonitor(text []byte, name string, out io.Writer) (*monitor.Monitor, error) {
	before := zerolog.GlobalLevel()
	m, err := monitor.New(text, lagMakers, func(s monitor.LogSettings) zerolog.Logger {
		if level, err := zerolog.ParseLevel(s.Level); err == nil {
			zerolog.SetGlobalLevel(level) // which the API can change while it runs
		}
		return newLogger(conf.Settings{LogLevel: "debug", LogFormat: s.Format})
	})
	if err != nil {
		zerolog.SetGlobalLevel(before)
	}
	if mistakes, ok := errors.AsType[monitor.Mistakes](err); ok {
		for _, m := range mistakes {
			fmt.Fprintf(out, "%s: %v\n", name, m)
		}
		return nil, fmt.Errorf("%s: %s", name, units.Count(len(mistakes), "configuration error"))
	}
	return m, err
}

// monitorSettings reads the file that one of the flags names, and only one does. Its name is for messages.
func monitorSettings(config, burrow string, notes io.Writer) (text []byte, name string, err error) {
	name = config + burrow
	if text, err = os.ReadFile(name); err != nil || config != "" {
		return text, name, err
	}
	text, left, err := monitor.ImportBurrow(name, text)
	if err != nil {
		return nil, name, fmt.Errorf("%s: %w", name, err)
	}
	for _, key := range left {
		fmt.Fprintf(notes, "%s: ignoring unsupported setting %s\n", name, key)
	}
	return text, name + ", as --print shows it", nil // which is where the lines and keys of mistakes are found
}
