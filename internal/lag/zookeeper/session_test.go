package zookeeper

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/rs/zerolog"
)

func TestSilentServerCostsOneSessionTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 6 * time.Second
		closed := make(chan time.Duration, 8)
		silent := func(string, string, time.Duration) (net.Conn, error) {
			client, server := net.Pipe()
			go func() {
				start := time.Now()
				_, _ = io.Copy(io.Discard, server)
				closed <- time.Since(start)
			}()
			return client, nil
		}
		conn, events, err := zk.Connect([]string{"127.0.0.1:2181"}, timeout,
			zk.WithDialer(limitHandshake(silent, timeout)), zk.WithLogger(quiet{zerolog.Nop()}))
		if err != nil {
			t.Fatal(err)
		}
		defer (&session{conn, events}).end()
		for attempt := range 2 {
			if waited := <-closed; waited != timeout {
				t.Errorf("attempt %d waited %v for the handshake, want %v", attempt, waited, timeout)
			}
		}
	})
}
