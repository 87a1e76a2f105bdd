package node_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// outage loses everything that brokers send to a client, from when it begins until over is closed.
type outage struct {
	begun atomic.Bool
	over  chan struct{}
}

type outageConn struct {
	net.Conn
	outage *outage
}

func (c outageConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.outage.begun.Load() {
		<-c.outage.over
		return 0, net.ErrClosed
	}
	return n, err
}

func TestRetryIsStoredOnceOnAHotPartition(t *testing.T) {
	integration.Simulation(t)
	const others, perRequest = 100_000, 125
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		api, lost := c.API(t), &outage{over: make(chan struct{})}
		c.Broker(0).Create("t", 1)
		library, err := client.New(client.Config{
			Servers: c.URLs(),
			DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := c.Dial(ctx, network, addr)
				if err != nil {
					return nil, err
				}
				return outageConn{conn, lost}, nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer library.Close()
		enqueue := func() string {
			id, err := library.Enqueue(t.Context(), client.Record{Topic: "t", Value: []byte("1")}, client.EnqueueOptions{})
			if err != nil {
				t.Error(err)
			}
			return id
		}
		// write sends calls with the keys [from, to), and checks the offset of the first.
		write := func(from, to, wantOffset int) {
			t.Helper()
			var writes []string
			for n := from; n < to; n++ {
				writes = append(writes, fmt.Sprintf(`{"record":{"value":1},"idempotencyKey":"skein-%d"}`, n))
			}
			body := api.Want(http.StatusOK, "POST /v1/topic/t/writes", "["+strings.Join(writes, ",")+"]").Body
			first, _, _ := strings.Cut(string(body), "}")
			if !strings.Contains(first, fmt.Sprintf(`"offset":%d,`, wantOffset)) {
				t.Errorf("call %d: %s, want offset %d", from, first, wantOffset)
			}
		}

		enqueue() // offset 0, and a connection
		lost.begun.Store(true)
		retried := make(chan string)
		go func() { retried <- enqueue() }() // offset 1
		synctest.Sleep(time.Second)
		for n := 0; n < others; n += perRequest {
			write(n, n+perRequest, 2+n)
		}
		lost.begun.Store(false)
		close(lost.over)
		if id := <-retried; !strings.HasPrefix(id, "t:0:1:") {
			t.Errorf("the retry returned %s, want offset 1", id)
		}

		for i := range c.Size() { // one of them leads the partition
			c.Kill(i)
			c.AwaitReady()
			write(0, 1, 2)
			c.Start(i)
			c.AwaitSettled()
		}
		for i := range c.Size() {
			c.Kill(i)
		}
		for i := range c.Size() {
			c.Start(i)
		}
		c.AwaitSettled()
		write(0, 1, 2)
		write(others, others+1, 2+others) // nothing was stored twice
	})
}
