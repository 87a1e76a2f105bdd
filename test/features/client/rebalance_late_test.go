//go:build integration

package client

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// observedConn passes the bytes of each read to onRead before it returns them.
type observedConn struct {
	net.Conn
	onRead func([]byte)
}

func (c observedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.onRead(p[:n])
	return n, err
}

func TestBusyMemberHandsOverALateResponse(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		const partitions = 6
		late := []byte("a late record")
		cluster := nodetest.StartCluster(t, 3)
		broker := cluster.Broker(0)
		broker.Create("t", partitions)
		broker.Add("t", 0, client.Record{Value: []byte("running")})

		var held atomic.Bool
		hold := func(data []byte) {
			if bytes.Contains(data, late) {
				held.Store(true)
				time.Sleep(3 * time.Second) // a heartbeat reports the rebalance meanwhile
			}
		}
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := cluster.Dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return observedConn{conn, hold}, nil
		}
		delayed, err := client.New(client.Config{Servers: cluster.URLs(), Via: client.Direct, DialContext: dial})
		if err != nil {
			t.Fatal(err)
		}
		defer delayed.Close()

		var members sync.WaitGroup
		defer members.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var calls [partitions]atomic.Int32
		join := func(c *client.Client, id string) {
			cfg := client.ConsumerConfig{Group: "g", Topics: []string{"t"}, ID: id, StartAt: client.Earliest}
			members.Go(func() {
				_ = c.Consume(ctx, cfg, func(_ context.Context, r *client.Record) error {
					calls[r.Partition].Add(1)
					if r.Partition == 0 {
						<-ctx.Done()
					}
					return nil
				})
			})
		}

		join(delayed, "busy")
		time.Sleep(time.Second)
		for p := 1; p < partitions; p++ {
			broker.Add("t", p, client.Record{Value: late})
		}
		time.Sleep(100 * time.Millisecond)
		if !held.Load() {
			t.Fatal("no response was held")
		}
		for _, id := range []string{"a", "b", "c", "d", "e"} {
			join(cluster.Client(client.Config{}), id)
		}
		time.Sleep(3 * reactionLimit)

		var group struct {
			Partitions [partitions]struct{ Owner string }
		}
		broker.Do("GET /v1/groups/g", "", &group)
		for p, partition := range group.Partitions {
			waits := p > 0 && partition.Owner == "busy"
			n := calls[p].Load()
			if !waits && n != 1 {
				t.Errorf("the record of partition %d, owned by %q, was handled %d times", p, partition.Owner, n)
			}
		}
	})
}
