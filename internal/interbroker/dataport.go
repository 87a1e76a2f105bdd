package interbroker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// dataMagic starts each direction of a data connection. A frame with the hello follows.
const dataMagic = "skein/da"

// dataEndpoint receives the connections of one purpose.
type dataEndpoint struct {
	handler DataHandler
	max     int64
	metrics *purposeMetrics
}

// acceptedKey identifies an accepted data connection: a peer has one for each purpose.
type acceptedKey struct {
	peer    topology.Ordinal
	purpose Purpose
}

// purposeOf returns 0 for an unknown name.
func purposeOf(name string) Purpose { return Purpose(max(0, slices.Index(purposeNames[:], name))) }

// keepData keeps slot connected to one incarnation of a peer until ctx ends. It calls attempted after
// each attempt to dial.
func (ps *peerSet) keepData(ctx context.Context, info topology.BrokerInfo, p Purpose, slot *dataSlot, attempted func()) {
	defer attempted()
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	for ctx.Err() == nil {
		began := time.Now()
		c, err := ps.dialData(ctx, info, p)
		ps.metrics.connect("data", err)
		if err == nil {
			err = ps.runDialed(ctx, c, func() {
				slot.conn.Store(c)
				attempted()
			})
			slot.conn.Store(nil)
		}
		attempted()
		if ctx.Err() != nil {
			return
		}
		if asRefusal(err) == nil { // a rejection is logged already
			ps.log.Debug().Err(err).Int("peer", int(info.Ordinal)).Stringer("purpose", p).Msg("data connection")
		}
		if rp := ps.remote(info.Ordinal); rp != nil {
			rp.requestPathCheck()
		}
		if time.Since(began) > ps.cfg.FailureTimeout {
			backoff.Reset()
		}
		wait.Sleep(ctx, backoff.NextWithin())
	}
}

// runDialed serves a connection until it is closed or ctx ends.
func (ps *peerSet) runDialed(ctx context.Context, c *dataConn, connected func()) error {
	stop := context.AfterFunc(ctx, c.Close)
	defer stop()
	c.metrics.open.Inc()
	defer c.metrics.open.Dec()
	err := c.run(connected)
	ps.hello.noteBroken(c, err)
	return err
}

// noteBroken counts and logs a connection that ended with a malformed frame.
func (hs *handshaker) noteBroken(c *dataConn, err error) {
	if !errors.Is(err, errFrame) {
		return
	}
	hs.metrics.brokenFrame(c.purpose)
	if hs.firstOf(refusalKey{c.info.Ordinal, reasonFrame, !c.dialed}) {
		hs.log.Warn().Err(err).Int("peer", int(c.info.Ordinal)).Stringer("purpose", c.purpose).
			Msg("malformed frame; closing the data connection")
	}
}

// dialData opens a data connection.
func (ps *peerSet) dialData(ctx context.Context, info topology.BrokerInfo, p Purpose) (*dataConn, error) {
	nc, in, peer, err := ps.greetDataPort(ctx, info, p.String())
	if err != nil {
		return nil, err
	}
	in.grow(ps.opt.MaxFrameBytes)
	c := newDataConn(nc, in, peer, p, true, ps.endpoints[p], ps.opt.MaxFrameBytes)
	c.crossZone = ps.crossZone(peer, p.String())
	return c, nil
}

// greetDataPort connects to a peer's data port and exchanges hellos.
func (ps *peerSet) greetDataPort(ctx context.Context, info topology.BrokerInfo, purpose string) (net.Conn, *frameReader, topology.BrokerInfo, error) {
	s := ps.sessionOf(info.Ordinal)
	if s == nil {
		return nil, nil, info, fmt.Errorf("broker %d is down", info.Ordinal)
	}
	ours := ps.hello.greet(info.Ordinal)
	ours.Purpose = purpose
	ours.Relayed = s.route.isRelayed()
	return ps.exchangeDataHellos(ctx, s.route, info, ours)
}

// exchangeDataHellos sends ours on a new connection, and checks that the incarnation in info responds. Any
// incarnation will do as a relay.
func (ps *peerSet) exchangeDataHellos(ctx context.Context, r route, info topology.BrokerInfo, ours hello) (net.Conn, *frameReader, topology.BrokerInfo, error) {
	var conn net.Conn
	var in *frameReader
	var theirs hello
	err := ps.hello.dial(ctx, r, ps.cfg.DataPort, ps.cfg.FailureTimeout, func(_ context.Context, nc net.Conn, r route) (err error) {
		conn = nc
		in = newHelloReader(nc)
		if err := writeHello(nc, ours); err != nil {
			return err
		}
		theirs, err = readHello(in)
		if err != nil {
			return err
		}
		theirs.Relayed = r.isRelayed()
		if no := ps.hello.checkDataResponse(theirs, info.Ordinal); no != nil {
			ps.hello.refused(info.Ordinal, discovery.Join(r.host, ps.cfg.DataPort), no)
			return no
		}
		if ours.Purpose != relayPurpose && !sameRun(theirs.Broker, info) {
			return errOtherIncarnation
		}
		return nil
	})
	if err != nil {
		return nil, nil, info, err
	}
	return conn, in, theirs.Broker, nil
}

// checkDataResponse returns the rejection, by either side, of a dial to the data port.
func (hs *handshaker) checkDataResponse(h hello, want topology.Ordinal) *refusal {
	if h.Refused != "" {
		return &refusal{reason: h.Refused, detail: h.Detail, theirs: true}
	}
	_, no := hs.check(h, want, nil)
	return no
}

// serveData serves an accepted connection of the data port.
func (srv *server) serveData(nc *accepted) {
	_ = nc.SetDeadline(time.Now().Add(5 * srv.cfg.FailureTimeout)) // a connection without deadlines fails at the first read
	in := newHelloReader(nc)
	h, err := readHello(in)
	if err == nil && h.Refused != "" {
		err = fmt.Errorf("%w: the dialer's hello is a rejection", errMessage)
	}
	peer, no := topology.Ordinal(-1), (*refusal)(nil)
	p, tunnel := purposeOf(h.Purpose), h.Purpose == tunnelPurpose && srv.tunnel != nil
	relay := h.Purpose == relayPurpose && h.Target != nil
	framed := p != 0 && srv.endpoints[p].handler != nil
	switch {
	case errors.Is(err, errMessage) || errors.Is(err, errFrame):
		no = &refusal{reason: reasonMalformed, detail: err.Error()}
	case err != nil:
		if nc.heard.Load() && srv.ctx.Err() == nil {
			srv.hello.refused(-1, nc.RemoteAddr().String(), noHello)
		}
		return // the dialer has disconnected or is too slow
	case h.Purpose == probePurpose:
		_ = writeHello(nc, srv.hello.probeHello(h.Broker.Ordinal)) // the dialer notices a failure
		return
	case !tunnel && !relay && !framed:
		peer, no = h.Broker.Ordinal, &refusal{reason: reasonMalformed, detail: fmt.Sprintf("no handler for %q data connections", clip(h.Purpose))}
	default:
		peer = h.Broker.Ordinal
		_, no = srv.hello.check(h, -1, srv.peers.checkIncarnation)
	}
	if no != nil {
		srv.hello.refused(peer, nc.RemoteAddr().String(), no)
		answer := srv.hello.greet(max(peer, 0))
		answer.Refused, answer.Detail = no.reason, clip(no.detail)
		_ = writeHello(nc, answer) // the peer may be gone
		return
	}
	if relay {
		srv.serveRelay(nc, h.Broker, *h.Target)
		return
	}
	if err := writeHello(nc, srv.hello.greet(peer)); err != nil {
		return
	}
	_ = nc.SetDeadline(time.Time{})
	srv.accepted.introduced(nc)
	if tunnel {
		srv.serveTunnel(nc, tunnelEnd{peer: h.Broker}, srv.tunnel)
		return
	}
	in.grow(srv.opt.MaxFrameBytes)
	c := newDataConn(nc.Conn, in, h.Broker, p, false, srv.endpoints[p], srv.opt.MaxFrameBytes)
	c.crossZone = srv.crossZone(h.Broker, p.String())
	srv.hello.greeted(peer, false)
	srv.peers.heard(h.Broker, h.source(nc))
	srv.accepted.runAccepted(c)
}

func writeHello(w io.Writer, h hello) error {
	body, err := json.Marshal(h)
	if err != nil {
		return err
	}
	_, err = w.Write(appendFrame([]byte(dataMagic), kindHello, body))
	return err
}

// readHello reads the magic bytes and the hello.
func readHello(in *frameReader) (hello, error) {
	magic, err := in.r.Peek(len(dataMagic))
	if err != nil {
		return hello{}, err
	}
	if string(magic) != dataMagic {
		return hello{}, fmt.Errorf("%w: unexpected preamble %q", errFrame, magic)
	}
	_, _ = in.r.Discard(len(dataMagic)) // it was peeked
	kind, payload, err := in.next()
	if err != nil {
		return hello{}, err
	}
	if kind != kindHello {
		return hello{}, fmt.Errorf("%w: kind %d before the hello", errFrame, kind)
	}
	return decodeHello(payload)
}
