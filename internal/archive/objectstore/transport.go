package objectstore

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/minio/minio-go/v7"
)

const bodyWriteBytes = 512 << 10

var bodyBuffers = sync.Pool{New: func() any { return new([bodyWriteBytes]byte) }}

// newTransport returns minio-go's transport, with larger writes on connections without TLS.
func newTransport(secure bool) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return largeWrites{conn}, nil
	}
	return t, nil
}

// largeWrites sends a request body in fewer system calls than net/http, which writes 32 KiB at a time.
type largeWrites struct{ net.Conn }

func (c largeWrites) ReadFrom(body io.Reader) (int64, error) {
	buf := bodyBuffers.Get().(*[bodyWriteBytes]byte)
	defer bodyBuffers.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c.Conn}, body, buf[:]) // hides the connection's own ReadFrom
}
