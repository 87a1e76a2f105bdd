package main

import (
	"io"
	"os"

	"github.com/mattn/go-isatty"
	"github.com/rs/zerolog"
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
SKEIN_DATA_DIR. The flag takes precedence. See docs/reference/configuration.md for all settings.`,
		Example: `  SKEIN_DATA_DIR=/var/lib/skein broker serve
  SKEIN_ORDINAL=0 SKEIN_BROKERS=10.0.0.1,10.0.0.2,10.0.0.3 SKEIN_DATA_DIR=/var/lib/skein broker serve`,
		Args: cobra.NoArgs,
	}
	conf.RegisterFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := conf.Load(cmd.Flags(), os.LookupEnv)
		if err != nil {
			return err
		}
		log := newLogger(cfg, os.Stderr)
		for _, name := range conf.UnknownVariables(os.Environ(), command.Variables()...) {
			log.Warn().Str("variable", name).Msg("ignoring an unknown environment variable; check its spelling")
		}
		return node.Run(cmd.Context(), node.Config{Settings: cfg, Version: buildInfo().Version, Logger: log})
	}
	return cmd
}

// newLogger writes JSON lines, or lines for people, to file: in colours on a terminal.
func newLogger(cfg conf.Settings, file *os.File) zerolog.Logger {
	var w io.Writer = file
	if cfg.LogFormat == "console" {
		w = zerolog.ConsoleWriter{Out: file, TimeFormat: "15:04:05.000", NoColor: !isatty.IsTerminal(file.Fd())}
	}
	level, err := zerolog.ParseLevel(cfg.LogLevel)
	if err != nil {
		level = zerolog.InfoLevel // conf has checked it
	}
	zerolog.TimeFieldFormat = "2006-01-02T15:04:05.000Z07:00"
	return zerolog.New(w).Level(level).With().Timestamp().Logger()
}
