package apiclient

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
)

// MaxSecretBytes limits a password or token read from a file.
const MaxSecretBytes = 64 << 10

// Credentials secure a connection. The fields and rules match those of the public client, which
// cannot import this package.
type Credentials struct {
	TLS            *tls.Config // nil selects the system roots for https
	User, Password string
	Token          string
	TokenFile      string // read for each request
}

func (c Credentials) hasSecret() bool { return c.User+c.Token+c.TokenFile != "" }

// Check validates c, and rejects broker addresses that would get a secret unencrypted by accident.
func (c Credentials) Check(brokers []string) error {
	switch {
	case (c.User == "") != (c.Password == ""):
		return errors.New("a user and a password must be given together")
	case c.User != "" && c.Token+c.TokenFile != "", c.Token != "" && c.TokenFile != "":
		return errors.New("only one of a password, a token and a token file may be given")
	case strings.Contains(c.User, ":"):
		return errors.New("a user name must not contain a colon")
	}
	isTLS := func(s string) bool { return strings.HasPrefix(strings.ToLower(s), "https://") }
	for _, b := range brokers {
		switch u, ok := ParseBroker(b); {
		case !ok || isTLS(b):
		case c.TLS != nil || c.hasSecret() && slices.ContainsFunc(brokers, isTLS):
			return fmt.Errorf("broker %s: with TLS, every address must start with https://", u.Host)
		case c.hasSecret() && !strings.Contains(b, "://") && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback():
			return fmt.Errorf("broker %s: add https://, or http:// to send credentials unencrypted", u.Host)
		}
	}
	_, err := c.Authorization()
	return err
}

// Authorization returns the value of the Authorization header, or "" if there is none.
func (c Credentials) Authorization() (_ string, err error) {
	token := strings.TrimSpace(c.Token)
	switch {
	case !c.hasSecret():
		return "", nil
	case c.User != "":
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(c.User+":"+c.Password)), nil
	case c.TokenFile != "":
		if token, err = ReadSecret(c.TokenFile); err != nil {
			return "", fmt.Errorf("read the token: %w", err)
		}
	}
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", errors.New("a token must be printable ASCII without spaces")
	}
	return "Bearer " + token, nil
}

// ReadSecret returns the text in a file without trailing line breaks.
func ReadSecret(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(units.NewTextReader(f), MaxSecretBytes+1))
	if err != nil {
		return "", err
	}
	secret := strings.TrimRight(string(b), "\r\n")
	if secret == "" || len(b) > MaxSecretBytes {
		return "", fmt.Errorf("%s must contain 1 to %d bytes", name, MaxSecretBytes)
	}
	return secret, nil
}
