package httpd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
)

const (
	proxyHeaderTimeout = 10 * time.Second
	maxProxyV1Bytes    = 107
	proxyV2FixedBytes  = 16 // the last two are the length of the rest

	// spareHeaderReads is how many headers are read at once above the limit of connections. Only the
	// address in its header lets a client displace a leaked connection.
	spareHeaderReads = 16
)

var errNoProxyHeader = errors.New("no PROXY header; enable it on the load balancer, or narrow proxy-protocol-from")

// Proxies are the load balancers that name their client with the PROXY protocol, version 1 or 2.
//
// Their connections must begin with a header. If it were optional, any client of a load balancer that
// sends none could send its own, and choose its address. No header is read from anyone else.
type Proxies struct {
	networks []netip.Prefix
	pending  *PendingConns
	limit    *ConnLimit
	spare    *ConnLimit // used while limit is reached
	log      zerolog.Logger
	rejected prometheus.Counter
}

// NewProxies returns nil without networks. A connection counts against pending and limit while its
// header is awaited. Both may be nil, like r.
func NewProxies(networks []netip.Prefix, pending *PendingConns, limit *ConnLimit, log zerolog.Logger, r prometheus.Registerer) *Proxies {
	rejected := metric.With(r).Counter("skein_proxy_protocol_rejected_total", "Connections from `proxy-protocol-from` that were closed before they had sent a valid PROXY header.")
	if len(networks) == 0 {
		return nil
	}
	return &Proxies{
		networks: networks,
		pending:  pending,
		limit:    limit,
		spare:    NewConnLimit(spareHeaderReads),
		log:      log.Sample(&zerolog.BurstSampler{Burst: 10, Period: time.Minute}),
		rejected: rejected,
	}
}

func (p *Proxies) includes(remote net.Addr) bool {
	addr := remote.(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	return p != nil && slices.ContainsFunc(p.networks, func(n netip.Prefix) bool { return n.Contains(addr) })
}

// unwrap reads the header and returns the client's connection, or closes socket and returns nil.
func (p *Proxies) unwrap(ctx context.Context, socket *net.TCPConn) net.Conn {
	header, err := p.awaitHeader(ctx, socket)
	if err != nil {
		if err != io.EOF && ctx.Err() == nil { // a TCP health check sends nothing
			p.rejected.Inc()
			p.log.Warn().Err(err).Stringer("proxy", socket.RemoteAddr()).Msg("closing a connection from a load balancer")
		}
		_ = socket.Close()
		return nil
	}
	if client, ok := header.SourceAddr.(*net.TCPAddr); ok && header.Command.IsProxy() {
		return &proxiedConn{socket, client}
	}
	return socket // the load balancer's own, or that of a client without an IP address
}

func (p *Proxies) awaitHeader(ctx context.Context, socket *net.TCPConn) (*proxyproto.Header, error) {
	switch {
	case p.limit.Take():
		defer p.limit.Leave()
	case p.spare.Take():
		defer p.spare.Leave()
	default:
		return nil, errors.New("this broker has reached its limit of open files")
	}
	defer p.pending.Add(socket).Remove()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	_ = socket.SetReadDeadline(time.Now().Add(proxyHeaderTimeout))
	defer func() { _ = socket.SetReadDeadline(time.Time{}) }()
	return readProxyHeader(socket)
}

// readProxyHeader reads no byte beyond the header. The connection then needs no buffer in front of its
// socket, and keeps sendfile and vectored writes. The error is io.EOF if no byte arrived.
func readProxyHeader(r io.Reader) (*proxyproto.Header, error) {
	text := make([]byte, len(proxyproto.SIGV1), 128)
	if n, err := io.ReadFull(r, text); n == 0 && errors.Is(err, syscall.ECONNRESET) {
		return nil, io.EOF
	} else if err != nil {
		return nil, err
	}
	var err error
	readMore := func(n int) {
		text = append(text, make([]byte, n)...)
		if _, err = io.ReadFull(r, text[len(text)-n:]); err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
	}
	switch {
	case bytes.Equal(text, proxyproto.SIGV1):
		for err == nil && text[len(text)-1] != '\n' && len(text) < maxProxyV1Bytes {
			readMore(1)
		}
	case bytes.HasPrefix(proxyproto.SIGV2, text):
		readMore(proxyV2FixedBytes - len(text))
		if rest := binary.BigEndian.Uint16(text[proxyV2FixedBytes-2:]); err == nil && rest <= proxyproto.MaxV2HeaderSize {
			readMore(int(rest))
		}
	default:
		err = errNoProxyHeader
	}
	if err != nil {
		return nil, err
	}
	return proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(text), len(text)))
}

// proxiedConn is a connection from a load balancer, with the address of its client.
type proxiedConn struct {
	*net.TCPConn
	client net.Addr
}

func (c *proxiedConn) RemoteAddr() net.Addr { return c.client }

// TCPConn returns the socket of a connection that a listener of Sockets accepted, and otherwise nil.
func TCPConn(nc net.Conn) *net.TCPConn {
	if c, ok := nc.(*proxiedConn); ok {
		return c.TCPConn
	}
	socket, _ := nc.(*net.TCPConn)
	return socket
}
