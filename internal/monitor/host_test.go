package monitor

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestForeignHostNeedsAToken(t *testing.T) {
	for _, tc := range []struct {
		settings, host string
		want           int
	}{
		{"", "rebound.example:8000", http.StatusForbidden},
		{"", "localhost:8000", http.StatusOK},
		{"", "127.0.0.1:8000", http.StatusOK},
		{"token: secret", "monitor.example", http.StatusOK},
	} {
		t.Run(tc.host, func(t *testing.T) {
			m, err := New([]byte("listen: 127.0.0.1:0\nclusters: {a: {skein: {brokers: [127.0.0.1]}}}\n"+tc.settings), Makers{}, quiet)
			if err != nil {
				t.Fatal(err)
			}
			addr, err := m.Listen()
			if err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() { ended <- m.server.Run(ctx) }() // without the sources, which would dial the brokers
			defer func() {
				stop()
				<-ended
			}()

			req, _ := http.NewRequest(http.MethodPost, "http://"+addr+"/v3/admin/loglevel", strings.NewReader(`{"level":"debug"}`))
			req.Host = tc.host
			req.Close = true
			req.Header.Set("Authorization", "Bearer secret")
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			body, _ := io.ReadAll(res.Body)
			namesCure := strings.Contains(string(body), "set token")
			if res.StatusCode != tc.want || namesCure != (tc.want == http.StatusForbidden) {
				t.Errorf("got %d %s, want %d", res.StatusCode, body, tc.want)
			}
		})
	}
}

func TestIsLoopback(t *testing.T) {
	for addr, want := range map[string]bool{"localhost:8000": true, "[::1]:8000": true, ":8000": false, "0.0.0.0:8000": false, "10.0.0.1:8000": false} {
		if got := isLoopback(addr); got != want {
			t.Errorf("%s: got %t", addr, got)
		}
	}
}
