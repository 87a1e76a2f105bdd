//go:build cluster

package libraries

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
)

// A natGateway forwards TCP connections, and can forget the open ones without closing them.
type natGateway struct {
	url   string
	epoch atomic.Int64
}

func startNATGateway(t *testing.T, target string) *natGateway {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	g := &natGateway{url: "http://" + listener.Addr().String()}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go g.serve(t.Context(), conn, target)
		}
	}()
	return g
}

func (g *natGateway) forgetConnections() { g.epoch.Add(1) }

func (g *natGateway) serve(ctx context.Context, in net.Conn, target string) {
	defer in.Close()
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer out.Close()
	epoch := g.epoch.Load()
	go g.forward(in, out, epoch)
	go g.forward(out, in, epoch)
	<-ctx.Done()
}

func (g *natGateway) forward(from io.Reader, to io.WriteCloser, epoch int64) {
	buf := make([]byte, 16<<10)
	for {
		n, err := from.Read(buf)
		if g.epoch.Load() != epoch {
			return
		}
		_, _ = to.Write(buf[:n]) // the other direction notices a failure
		if err != nil {
			to.Close()
			return
		}
	}
}
