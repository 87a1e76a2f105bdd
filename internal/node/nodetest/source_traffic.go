package nodetest

import (
	"context"
	"net"
	"sync/atomic"
)

// SourceBytes returns the bytes that the links of a standby have sent and received.
func (c *Cluster) SourceBytes() int64 { return c.sourceBytes.Load() }

func (c *Cluster) dialSource(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := c.source.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return countedConn{conn, &c.sourceBytes}, nil
}

type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.bytes.Add(int64(n))
	return n, err
}
