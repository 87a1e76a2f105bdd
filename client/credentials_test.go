package client

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestInvalidCredentialsAreRejected(t *testing.T) {
	https := []string{"https://a"}
	for i, tc := range []struct {
		cfg  Config
		want string
	}{
		{Config{Servers: https, Password: "s3cret"}, "together"},
		{Config{Servers: https, User: "u", Password: "s3cret", Token: "s3cret"}, "only one"},
		{Config{Servers: https, User: "u:s3cret", Password: "p"}, "colon"},
		{Config{Servers: https, Token: "Bearer s3cret"}, "without spaces"},
		{Config{Servers: https, TokenFile: filepath.Join(t.TempDir(), "missing")}, "TokenFile"},
		{Config{Servers: []string{"https://u:s3cret@a"}}, "without a user"},
		{Config{Servers: []string{"a"}, Token: "s3cret"}, "unencrypted"},
		{Config{Servers: []string{"https://a", "http://b"}, Token: "s3cret"}, "every server"},
		{Config{Servers: []string{"localhost"}, TLS: &tls.Config{}, Token: "s3cret"}, "every server"},
	} {
		_, err := New(tc.cfg)
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("case %d: error = %v, want %q and no secret", i, err, tc.want)
		}
	}
}

func TestTokenFileIsReread(t *testing.T) {
	seen := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Get("Authorization") }))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "token")
	var c *Client
	for _, step := range [][2]string{{"one\n", "Bearer one"}, {"two", "Bearer two"}, {"", "Bearer two"}} {
		if err := os.WriteFile(file, []byte(step[0]), 0o600); err != nil {
			t.Fatal(err)
		}
		if c == nil {
			c = newTestClient(t, Config{Servers: []string{server.URL}, TokenFile: file})
		}
		if err := c.Ping(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := <-seen; got != step[1] {
			t.Errorf("file %q: sent %q, want %q", step[0], got, step[1])
		}
	}
}

func TestBackoffHonorsRetryAfter(t *testing.T) {
	var b backoff
	if d := b.next(&Error{Status: http.StatusTooManyRequests, RetryAfter: 7 * time.Second}); d < 7*time.Second {
		t.Errorf("delay = %v, want at least 7s", d)
	}
}
