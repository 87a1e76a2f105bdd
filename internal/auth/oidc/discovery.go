package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/skeinmq/skein/internal/base/certs"
)

const maxResponseBytes = 1 << 20

// fetchKeys returns the entries of the issuer's key set.
func fetchKeys(ctx context.Context, cfg Config) ([]json.RawMessage, error) {
	c, err := newClient(cfg)
	if err != nil {
		return nil, err
	}
	url, err := c.findKeys(ctx, cfg)
	if err != nil {
		return nil, err
	}
	var published struct{ Keys []json.RawMessage }
	if err := c.get(ctx, url, &published); err != nil {
		return nil, err
	}
	if len(published.Keys) == 0 {
		return nil, fmt.Errorf("GET %s: the response lists no keys", url)
	}
	return published.Keys, nil
}

// findKeys returns the URL of the key set. It ignores the discovery document of an API server, which may
// point to a public host that must not get the broker's token.
func (c *client) findKeys(ctx context.Context, cfg Config) (string, error) {
	if cfg.apiServer != "" {
		return cfg.apiServer + "/openid/v1/jwks", nil
	}
	var provider struct {
		IssuerURL string `json:"issuer"`
		JWKSURL   string `json:"jwks_uri"`

		AuthorizationURL string `json:"authorization_endpoint"` // some Kubernetes clusters have a URN
		TokenURL         string `json:"token_endpoint"`
	}
	if err := c.get(ctx, strings.TrimSuffix(cfg.URL, "/")+"/.well-known/openid-configuration", &provider); err != nil {
		return "", err
	}
	if provider.IssuerURL != cfg.URL {
		return "", fmt.Errorf("oidc-issuer is %q, but the issuer calls itself %q", cfg.URL, provider.IssuerURL)
	}
	if cfg.onDiscovery != nil {
		kind := kindKeySet
		if isWebURL(provider.AuthorizationURL) || isWebURL(provider.TokenURL) {
			kind = kindProvider
		}
		cfg.onDiscovery(kind)
	}
	return provider.JWKSURL, nil
}

func isWebURL(s string) bool {
	return strings.HasPrefix(s, "https://") || strings.HasPrefix(s, "http://")
}

// client sends its token only over TLS and follows no redirects.
type client struct {
	transport http.Transport
	token     string
}

func newClient(cfg Config) (*client, error) {
	c := &client{transport: http.Transport{DisableKeepAlives: true, TLSHandshakeTimeout: fetchTimeout, DialContext: cfg.Dial}}
	if cfg.apiServer == "" {
		c.transport.Proxy = http.ProxyFromEnvironment
	}
	if cfg.CAFile != "" {
		pem, err := os.ReadFile(cfg.CAFile)
		if err != nil {
			return nil, fmt.Errorf("read oidc-ca-file: %w", err)
		}
		roots := x509.NewCertPool()
		if err := certs.AppendCAs(roots, pem); err != nil {
			return nil, fmt.Errorf("oidc-ca-file %s: %w", cfg.CAFile, err)
		}
		c.transport.TLSClientConfig = &tls.Config{RootCAs: roots}
	}
	if cfg.TokenFile != "" {
		token, err := os.ReadFile(cfg.TokenFile)
		if err != nil {
			// Omit the path, in case the token itself was given instead.
			return nil, fmt.Errorf("read oidc-token-file: %w", errors.Unwrap(err))
		}
		c.token = strings.TrimSpace(string(token))
	}
	return c, nil
}

func (c *client) get(ctx context.Context, url string, out any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil || req.URL.Scheme != "https" {
		return fmt.Errorf("%q is not an https URL", url)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(out); err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}
	return nil
}
