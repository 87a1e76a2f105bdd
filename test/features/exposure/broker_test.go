//go:build integration

// Package exposure tests that a broker is open only if its operator says so.
package exposure

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// broker runs in this process. Whatever addresses it asks for, it gets free ports on loopback, and it
// reaches no peers.
type broker struct {
	stop func()

	mu    sync.Mutex
	hosts []string       // that it asked to bind
	addrs map[int]string // by the port that it asked for
}

// start does what "broker serve" does in an environment. It returns once the broker is ready or has
// refused to start.
func start(t *testing.T, dir string, environ ...string) (*broker, error) {
	t.Helper()
	common := []string{"SKEIN_DATA_DIR=" + dir, "SKEIN_RESERVE_BYTES=1MiB", "SKEIN_FLUSH=interval"}
	settings, err := conf.LoadStrict(nil, append(common, environ...))
	if err != nil {
		return nil, err
	}
	b := &broker{addrs: map[int]string{}}
	ctx, cancel := context.WithCancel(context.Background())
	opened, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- node.Run(ctx, node.Config{
			Settings: settings,
			Listen:   b.listen,
			Dial:     func(context.Context, string) (net.Conn, error) { return nil, errors.New("no network") },
			Opened:   func(node.Endpoints) { close(opened) },
		})
	}()
	select {
	case err := <-ended:
		cancel()
		return nil, err
	case <-opened:
	}
	b.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(b.stop)
	nodetest.Await(t, "the broker to be ready", func() bool {
		return b.status(t, plaintext, 9253, "GET /healthz/ready", "localhost") == http.StatusOK
	})
	return b, nil
}

func (b *broker) listen(addr string) (net.Listener, error) {
	host, text, _ := net.SplitHostPort(addr)
	port, _ := strconv.Atoi(text)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.hosts = append(b.hosts, host)
	b.addrs[port] = ln.Addr().String()
	return ln, nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
