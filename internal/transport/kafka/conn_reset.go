package kafka

import (
	"net"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// earlyReset makes a connection end with a TCP reset if the broker stops or crashes before it has
// served a request beyond the handshake. franz-go takes an orderly close at that point for a missing
// TLS or SASL setting, and fails its buffered records. After a reset it reconnects.
type earlyReset struct {
	tcp   *net.TCPConn
	armed atomic.Bool
}

func (r *earlyReset) arm(nc net.Conn) {
	r.tcp = httpd.TCPConn(nc)
	r.armed.Store(r.tcp != nil && r.tcp.SetLinger(0) == nil)
}

// served is called after each request.
func (r *earlyReset) served(h header) {
	if key := kmsg.Key(h.key); !h.bare && key != kmsg.ApiVersions && key != kmsg.SASLHandshake && key != kmsg.SASLAuthenticate {
		r.disarm()
	}
}

// disarm restores the orderly close, which delivers the last response.
func (r *earlyReset) disarm() {
	if r.armed.Load() && r.armed.Swap(false) {
		_ = r.tcp.SetLinger(-1)
	}
}

// closeIfArmed closes the socket itself, because closing a TLS connection is an orderly close.
func (r *earlyReset) closeIfArmed() {
	if r.armed.Load() {
		_ = r.tcp.Close()
	}
}
