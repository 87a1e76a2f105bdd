package client

import (
	"encoding/base64"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
)

const maxTokenBytes = 64 << 10

// credentials supplies the Authorization header.
type credentials struct {
	tokenFile string
	header    atomic.Value // string: the last valid value
}

// init validates the credentials in cfg. seeds are the parsed cfg.Servers.
func (c *credentials) init(cfg Config, seeds []string) error {
	var header string
	var err error
	switch {
	case (cfg.User == "") != (cfg.Password == ""):
		return invalid("User, Password: must be set together")
	case cfg.User != "" && cfg.Token+cfg.TokenFile != "", cfg.Token != "" && cfg.TokenFile != "":
		return invalid("User, Token, TokenFile: only one may be set")
	case strings.Contains(cfg.User, ":"):
		return invalid("User: must not contain a colon")
	case cfg.User != "":
		header = "Basic " + base64.StdEncoding.EncodeToString([]byte(cfg.User+":"+cfg.Password))
	case cfg.Token != "":
		if header, err = bearer(cfg.Token); err != nil {
			return invalid("Token: %w", err)
		}
	case cfg.TokenFile != "":
		if header, err = bearerFromFile(cfg.TokenFile); err != nil {
			return invalid("TokenFile: %w", err)
		}
	default:
		return nil
	}
	c.tokenFile = cfg.TokenFile
	c.header.Store(header)
	return checkPlaintext(cfg, seeds)
}

// checkPlaintext rejects a server list that would send credentials unencrypted by accident.
func checkPlaintext(cfg Config, seeds []string) error {
	for i, seed := range seeds {
		host, _, _ := net.SplitHostPort(seed)
		switch {
		case isTLS(seed):
		case cfg.TLS != nil || slices.ContainsFunc(seeds, isTLS):
			return invalid("Servers: %q: with TLS and credentials, every server must start with https://", cfg.Servers[i])
		case !strings.Contains(cfg.Servers[i], "://") && host != "localhost" && !net.ParseIP(host).IsLoopback():
			return invalid("Servers: %q: add https://, or http:// to send credentials unencrypted", cfg.Servers[i])
		}
	}
	return nil
}

// authorization returns the header value, or "" without credentials. While the token file is
// unreadable or empty, as it may be during a rewrite, the previous token is used.
func (c *credentials) authorization() string {
	if c.tokenFile != "" {
		if header, err := bearerFromFile(c.tokenFile); err == nil {
			c.header.Store(header)
			return header
		}
	}
	header, _ := c.header.Load().(string)
	return header
}

func bearerFromFile(name string) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	token, err := io.ReadAll(io.LimitReader(f, maxTokenBytes+1))
	if err != nil {
		return "", err
	}
	return bearer(string(token))
}

func bearer(text string) (string, error) {
	token := strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	if token == "" || len(text) > maxTokenBytes || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", errors.New("a token must be 1 byte to 64 KiB of printable ASCII without spaces")
	}
	return "Bearer " + token, nil
}

// isDenied reports whether a broker rejected the client's credentials or permissions.
func isDenied(err error) bool {
	return errors.Is(err, ErrUnauthenticated) || errors.Is(err, ErrForbidden)
}
