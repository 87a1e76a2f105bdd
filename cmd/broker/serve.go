package main

import (
	"io"
	"os"
	"sync/atomic"

	"github.com/mattn/go-isatty"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/logqueue"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/node"
	"github.com/spf13/cobra"
)

func serveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a broker configured by flags or environment variables",
		Long: `Run one broker. On SIGTERM or SIGINT it drains requests and exits with status 0.

Every setting has a flag and an environment variable, such as --data-dir and
SKEIN_DATA_DIR. The flag takes precedence. See docs/reference/configuration.md for all settings.
An unknown SKEIN_ variable is an error.

Until --auth is set, the broker serves only this machine. To serve others, set it to
required (see docs/deploy/security.md), or to off, which admits anyone who can connect.`,
		Example: `  SKEIN_DATA_DIR=/var/lib/skein broker serve
  broker serve --auth off --ordinal 0 --brokers 10.0.0.1,10.0.0.2,10.0.0.3 --data-dir /var/lib/skein`,
		Args: cobra.NoArgs,
	}
	conf.RegisterFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := conf.LoadStrict(cmd.Flags(), os.Environ(), command.Variables()...)
		if err != nil {
			return err
		}
		log := newLogger(cfg)
		opened := func(e node.Endpoints) {
			if cfg.Auth.LocalOnly() {
				log.Warn().Str("address", e.ClientAddr).Msg("auth is not set, so this broker serves only this machine; to serve others, " + conf.AuthChoices)
			}
		}
		return node.Run(cmd.Context(), node.Config{Settings: cfg, Version: buildInfo().Version, Logger: log, LogOutput: stderr, Opened: opened})
	}
	return cmd
}

// stderr takes a server's log and its last error. main flushes it.
var stderr = logqueue.New(os.Stderr)

// hasLogger is set once a server has started to use stderr.
var hasLogger atomic.Bool

// newLogger writes JSON lines, or lines for people, to stderr: in colours on a terminal.
func newLogger(cfg conf.Settings) zerolog.Logger {
	hasLogger.Store(true)
	var w io.Writer = stderr
	if cfg.LogFormat == "console" {
		w = zerolog.ConsoleWriter{Out: stderr, TimeFormat: "15:04:05.000", NoColor: !isatty.IsTerminal(os.Stderr.Fd())}
	}
	level, err := zerolog.ParseLevel(cfg.LogLevel)
	if err != nil {
		level = zerolog.InfoLevel // conf has checked it
	}
	zerolog.TimeFieldFormat = "2006-01-02T15:04:05.000Z07:00"
	return zerolog.New(w).Level(level).With().Timestamp().Logger()
}
