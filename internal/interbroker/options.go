package interbroker

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Versions of the peer protocol. A release that supports feature level L speaks version L+1.
const (
	lowestVersion  = int(topology.BaseLevel) + 1
	highestVersion = int(topology.LatestLevel) + 1
)

// Options tune a Gossiper. A zero field means its default.
type Options struct {
	Logger     zerolog.Logger
	Registerer prometheus.Registerer         // nil: no metrics
	CrossZone  map[string]prometheus.Counter // bytes that cross zones, by Purpose or "gossip"; may be nil

	CallTimeout     time.Duration // of a call whose context has no deadline; default 5s
	ForwardTimeout  time.Duration // of a forwarded request; default 2m
	DataIdleTimeout time.Duration // of a data connection to a peer that is no neighbor; default 30s
	MaxFrameBytes   int           // of the payload of a frame; default 64 MiB
	StreamIDs       int           // of an HTTP/2 connection; default nearly 2^30

	LowestVersion, HighestVersion int // of the protocol; default lowestVersion and highestVersion

	TLS certs.Endpoint // of both ports, in both directions

	// OnPing is told how long each ping waited. Patience returns the current extension of the failure
	// timeout (O22). Neither may block.
	OnPing   func(peer topology.Ordinal, took time.Duration)
	Patience func() time.Duration

	// LookupHost returns the IP addresses of a broker's host name, in the order in which to try them.
	LookupHost func(ctx context.Context, host string) ([]string, error)

	// Dial and Listen make every connection of this package, below TLS. Dial gets only IP addresses.
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	Listen func(addr string) (net.Listener, error)
}

func (o *Options) setDefaults() {
	o.CallTimeout = cmp.Or(o.CallTimeout, call.Timeout)
	o.ForwardTimeout = cmp.Or(o.ForwardTimeout, 2*time.Minute)
	o.DataIdleTimeout = cmp.Or(o.DataIdleTimeout, 30*time.Second)
	o.MaxFrameBytes = cmp.Or(o.MaxFrameBytes, 64<<20)
	o.StreamIDs = cmp.Or(o.StreamIDs, streamIDs)
	o.LowestVersion = cmp.Or(o.LowestVersion, lowestVersion)
	o.HighestVersion = cmp.Or(o.HighestVersion, highestVersion)
	if o.OnPing == nil {
		o.OnPing = func(topology.Ordinal, time.Duration) {}
	}
	if o.Patience == nil {
		o.Patience = func() time.Duration { return 0 }
	}
	if o.LookupHost == nil {
		o.LookupHost = net.DefaultResolver.LookupHost
	}
	if o.Dial == nil {
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", addr)
		}
	}
	if o.Listen == nil {
		o.Listen = func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }
	}
}
