package client

import (
	"bytes"
	"context"
	"net"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
)

// oldBrokerConn misspells the fields that brokers up to release 0.5.0 reject.
type oldBrokerConn struct{ net.Conn }

func (c oldBrokerConn) Write(p []byte) (int, error) {
	p = bytes.ReplaceAll(p, []byte(`{"check":`), []byte(`{"chuck":`))
	p = bytes.ReplaceAll(p, []byte(`{"release":`), []byte(`{"relapse":`))
	return c.Conn.Write(p)
}

func TestManualCommitRepeatsNothingIfTheBrokerCannotRelease(t *testing.T) {
	integration.Simulation(t)
	withBacklog(t, 1, func(b *backlog) {
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := b.cluster.Dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return oldBrokerConn{conn}, nil
		}
		b.join("a", client.Direct, func(b *backlog, _ *client.Client, cfg client.ConsumerConfig) error {
			c, err := client.New(client.Config{Servers: b.cluster.URLs(), DialContext: dial})
			if err != nil {
				return err
			}
			defer c.Close()
			return commitEvery50(b, c, cfg)
		})
		time.Sleep(3250 * time.Millisecond)
		b.join("b", client.Direct, pollAndCommit)
		time.Sleep(reactionLimit)
		b.finish(0)
	})
}

func commitEvery50(b *backlog, c *client.Client, cfg client.ConsumerConfig) error {
	cfg.Commit = client.ManualCommit
	k, err := c.Consumer(cfg)
	if err != nil {
		return err
	}
	defer k.Close(b.ctx)
	for r, err := range k.Records(b.ctx) {
		if err != nil {
			return err
		}
		b.handle(cfg.ID, r)
		if b.count(cfg.ID)%50 != 0 {
			continue
		}
		if err := k.Commit(b.Context()); err != nil {
			return err
		}
	}
	return nil
}
