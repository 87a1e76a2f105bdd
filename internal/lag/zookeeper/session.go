package zookeeper

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/lag"
)

// check fills in defaults. All mistakes are reported together, each as a [lag.SettingError].
func check(s *lag.ZooKeeperSettings, path string) error {
	var errs lag.SettingErrors
	if len(s.Servers) == 0 {
		errs.Addf("servers", "at least one HOST:PORT is required")
	}
	for i, server := range s.Servers {
		if host, port, err := net.SplitHostPort(server); err != nil || host == "" || port == "" {
			errs.Addf(fmt.Sprintf("servers[%d]", i), "invalid address %q: expected HOST:PORT", server)
		}
	}
	s.Timeout = errs.Duration("timeout", s.Timeout, 6*time.Second)
	s.Refresh = errs.Duration("refresh", s.Refresh, time.Minute)
	s.Path = strings.TrimSuffix(cmp.Or(s.Path, path), "/")
	if s.Path != "" && (!strings.HasPrefix(s.Path, "/") || strings.Contains(s.Path, "//")) {
		errs.Addf("path", "invalid path %q: expected an absolute path such as /kafka", s.Path)
	}
	return errors.Join(errs...)
}

// session is one connection to the ensemble, over which the client of the library comes back by itself until the session is closed.
type session struct {
	*zk.Conn
	events <-chan zk.Event
}

// open begins a session. lost is called, from another goroutine and perhaps often, when the ensemble does not answer or has ended the session.
func open(s *lag.ZooKeeperSettings, log zerolog.Logger, lost func()) (*session, error) {
	dial := zk.WithDialer(limitHandshake(net.DialTimeout, s.Timeout))
	conn, events, err := zk.Connect(s.Servers, s.Timeout, dial, zk.WithLogInfo(false), zk.WithLogger(quiet{log}), zk.WithEventCallback(func(e zk.Event) {
		if e.Type == zk.EventSession && (e.State == zk.StateDisconnected || e.State == zk.StateExpired || e.State == zk.StateAuthFailed) {
			lost()
		}
	}))
	if err != nil {
		return nil, err
	}
	return &session{conn, events}, nil
}

// limitHandshake returns a dialer whose connections wait at most limit for the server's first
// response. A server that is starting can accept a connection and never respond, and the library
// alone would wait almost seven session timeouts before it tries again.
func limitHandshake(dial zk.Dialer, limit time.Duration) zk.Dialer {
	return func(network, address string, timeout time.Duration) (net.Conn, error) {
		conn, err := dial(network, address, timeout)
		if err != nil {
			return nil, err
		}
		return &handshakeConn{Conn: conn, limit: limit}, nil
	}
}

// handshakeConn replaces the deadline of its first read. The library sets its own for later reads.
type handshakeConn struct {
	net.Conn
	limit time.Duration
	first sync.Once
}

func (c *handshakeConn) Read(p []byte) (n int, err error) {
	c.first.Do(func() { err = c.SetReadDeadline(time.Now().Add(c.limit)) })
	if err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// end closes the session, which removes what it holds, and waits for its goroutines.
func (s *session) end() {
	s.Close()
	for range s.events {
		continue // the channel closes last
	}
}

// quiet logs what the library says where only those who look for it see it.
type quiet struct{ log zerolog.Logger }

func (q quiet) Printf(format string, args ...any) { q.log.Debug().Msgf(format, args...) }
