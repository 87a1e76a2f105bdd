package objectstore

import (
	"bufio"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/units"
)

const bodyWriteBytes = 512 << 10

var bodyBuffers = sync.Pool{New: func() any { return new([bodyWriteBytes]byte) }}

// newTransport returns minio-go's transport, with larger writes on connections without TLS.
func newTransport(secure bool, caFile string) (http.RoundTripper, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	if caFile != "" {
		if !secure {
			return nil, errors.New("archive-ca-file needs an https archive-endpoint")
		}
		t.TLSClientConfig.RootCAs = x509.NewCertPool()
		text, err := os.ReadFile(caFile)
		if err == nil {
			text, err = units.DecodeText(text)
		}
		if err == nil {
			err = certs.AppendCAs(t.TLSClientConfig.RootCAs, text)
		}
		if err != nil {
			return nil, fmt.Errorf("invalid archive-ca-file %q: %w", caFile, err)
		}
	}
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return largeWrites{conn}, nil
	}
	return strictResponses{t}, nil
}

// strictResponses fails a request whose response has a successful status, but not the content that S3
// gives it. minio-go would take a proxy's sign-in page for an empty listing, an object or an upload.
type strictResponses struct{ http.RoundTripper }

// listingRoot matches the root element of a listing, whose name differs between servers.
var listingRoot = regexp.MustCompile(`<(\w+:)?List(Bucket|Objects)\w*[\s/>]`)

func (t strictResponses) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusOK {
		return resp, err
	}
	switch query := req.URL.Query(); {
	case query.Has("list-type"):
		body := bufio.NewReader(resp.Body)
		var head []byte
		if head, err = body.Peek(1024); listingRoot.Match(head) {
			err = nil
		} else if err == nil || err == io.EOF {
			err = errors.New("the response is not a listing of a bucket; check archive-endpoint, archive-host-style and any proxy")
		}
		resp.Body = struct {
			io.Reader
			io.Closer
		}{body, resp.Body}
	case strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") && resp.ContentLength != 0:
		err = errors.New("the response is a web page; check archive-endpoint and any proxy")
	case req.Method != http.MethodGet && resp.ContentLength > 0:
		err = errors.New("the response has a body, unlike that of S3; check archive-endpoint and any proxy")
	case req.Header.Get(encrypt.SseGenericHeader) != "" && resp.Header.Get(encrypt.SseGenericHeader) == "":
		err = errors.New("the store does not confirm the encryption that archive-encryption asks for")
	}
	if err != nil {
		_ = resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// largeWrites sends a request body in fewer system calls than net/http, which writes 32 KiB at a time.
type largeWrites struct{ net.Conn }

func (c largeWrites) ReadFrom(body io.Reader) (int64, error) {
	buf := bodyBuffers.Get().(*[bodyWriteBytes]byte)
	defer bodyBuffers.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c.Conn}, body, buf[:]) // hides the connection's own ReadFrom
}
