package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/conf"
)

// secureDev generates secrets in dir and enables TLS and authentication in cfg. The CA and password
// are reused, so that clients keep working after a restart. The brokers' certificates are issued
// again, because hosts may have changed.
func secureDev(cfg *conf.Settings, hosts []string, dir string) error {
	if cfg.TLS.CertFile != "" || cfg.PeerTLS.CertFile != "" || cfg.Auth.Enabled() {
		return errors.New("--secure cannot be combined with TLS or authentication settings")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	path := func(name string) string { return filepath.Join(dir, name) }
	ca, err := certs.NewAuthority("Skein development CA", time.Now().AddDate(10, 0, 0))
	if err != nil {
		return err
	}
	password := []byte(rand.Text())
	for name, content := range map[string]*[]byte{"ca.crt": &ca.Cert, "ca.key": &ca.Key, "admin-password": &password} {
		if *content, err = readOrCreate(path(name), *content); err != nil {
			return err
		}
	}
	issue := func(t *conf.TLS, name string, hosts ...string) error {
		pair, err := ca.Issue(name, time.Now().AddDate(1, 0, 0), hosts...)
		if err != nil {
			return fmt.Errorf("use the CA in %s: %w", dir, err)
		}
		t.CertFile, t.KeyFile, t.CAFile = path(name+".crt"), path(name+".key"), path("ca.crt")
		return errors.Join(os.WriteFile(t.CertFile, pair.Cert, 0o600), os.WriteFile(t.KeyFile, pair.Key, 0o600))
	}
	if err := issue(&cfg.TLS, "broker", append([]string{"localhost", devHost}, hosts...)...); err != nil {
		return err
	}
	cfg.Auth.Mode, cfg.Auth.AdminPasswordFile = conf.AuthRequired, path("admin-password")
	return issue(&cfg.PeerTLS, "peer", cfg.PeerTLS.PeerName)
}

// readOrCreate returns the contents of a file, which it creates from initial if necessary.
func readOrCreate(path string, initial []byte) ([]byte, error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return initial, os.WriteFile(path, initial, 0o600)
	}
	return content, err
}

// devCredentials returns the shell commands that set up the CLI for a secured cluster, and the curl
// command to use after them. Neither contains the password.
func devCredentials(cfg conf.Settings, base string) (setup, curl string) {
	curl = "curl"
	if cfg.TLS.CAFile != "" {
		setup += "  export SKEIN_CA_FILE=" + shellQuote(cfg.TLS.CAFile) + "\n"
		curl += ` --cacert "$SKEIN_CA_FILE"`
	}
	if cfg.Auth.Enabled() {
		setup += "  export SKEIN_USER=admin SKEIN_PASSWORD_FILE=" + shellQuote(cfg.Auth.AdminPasswordFile) + "\n"
		curl += ` -u "admin:$(cat "$SKEIN_PASSWORD_FILE")"`
	}
	if setup != "" {
		setup += "  export SKEIN_BROKER=" + base + "\n  broker topics list\n"
	}
	return setup, curl
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
