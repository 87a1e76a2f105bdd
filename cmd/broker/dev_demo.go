package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/demo"
	"github.com/skeinmq/skein/internal/conf"
)

// runDemo generates traffic until ctx ends. It starts over after a failure, since trying out the
// console may include deleting the demo's topics.
func runDemo(ctx context.Context, cfg conf.Settings, host string, log zerolog.Logger) error {
	var cr apiclient.Credentials
	if cfg.TLS.CAFile != "" {
		ca, err := os.ReadFile(cfg.TLS.CAFile)
		if err != nil {
			return err
		}
		cr.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		cr.TLS.RootCAs.AppendCertsFromPEM(ca)
	}
	if cfg.Auth.Enabled() {
		password, err := os.ReadFile(cfg.Auth.AdminPasswordFile)
		if err != nil {
			return err
		}
		cr.User, cr.Password = "admin", strings.TrimRight(string(password), "\r\n")
	}
	for ctx.Err() == nil {
		if err := demo.Run(ctx, devURL(cfg, host), cr); ctx.Err() == nil {
			log.Warn().Err(err).Msg("demo traffic failed; restarting it")
			wait.Sleep(ctx, 5*time.Second)
		}
	}
	return nil
}
