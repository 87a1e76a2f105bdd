package interbroker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// dataMagic are the first bytes in each direction of a data connection; a frame with the hello follows.
const dataMagic = "skein/da"

// dataDoor is who takes the connections of a purpose.
type dataDoor struct {
	handler DataHandler
	max     int64
	metrics *purposeMetrics
}

// acceptedKey: a peer has one accepted connection of each purpose.
type acceptedKey struct {
	peer    topology.Ordinal
	purpose Purpose
}

func purposeOf(name string) Purpose {
	for p := Replication; p <= Streaming; p++ {
		if p.String() == name {
			return p
		}
	}
	return 0
}

// keepData keeps slot connected to one incarnation of a peer until ctx ends. It calls attempted after
// each attempt to dial.
func (g *gossiper) keepData(ctx context.Context, info topology.BrokerInfo, p Purpose, slot *dataSlot, attempted func()) {
	defer attempted()
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	for ctx.Err() == nil {
		began := time.Now()
		c, err := g.dialData(ctx, info, p)
		g.metrics.connect("data", err)
		if err == nil {
			err = g.runDialed(ctx, c, func() {
				slot.conn.Store(c)
				attempted()
			})
			slot.conn.Store(nil)
		}
		attempted()
		if ctx.Err() != nil {
			return
		}
		if asRefusal(err) == nil { // a refusal is logged already
			g.log.Debug().Err(err).Int("peer", int(info.Ordinal)).Stringer("purpose", p).Msg("data connection")
		}
		if time.Since(began) > g.cfg.FailureTimeout {
			backoff.Reset()
		}
		wait.Sleep(ctx, backoff.NextWithin())
	}
}

// runDialed serves a connection until it is cut or ctx ends.
func (g *gossiper) runDialed(ctx context.Context, c *dataConn, connected func()) error {
	stop := context.AfterFunc(ctx, c.Close)
	defer stop()
	c.metrics.opened(1)
	defer c.metrics.opened(-1)
	err := c.run(connected)
	g.noteBroken(c, err)
	return err
}

// noteBroken counts a connection that ended with bytes that are no frame, and says so once: a network, or a peer, does what
// it must not.
func (g *gossiper) noteBroken(c *dataConn, err error) {
	if !errors.Is(err, errFrame) {
		return
	}
	g.metrics.brokenFrame(c.purpose)
	if g.firstOf(refusalKey{c.info.Ordinal, reasonFrame, !c.dialed}) {
		g.log.Warn().Err(err).Int("peer", int(c.info.Ordinal)).Stringer("purpose", c.purpose).
			Msg("malformed frame; closing the data connection")
	}
}

// dialData connects to the data port of a peer and says hello.
func (g *gossiper) dialData(ctx context.Context, info topology.BrokerInfo, p Purpose) (*dataConn, error) {
	s := g.sessionOf(info.Ordinal)
	if s == nil {
		return nil, fmt.Errorf("broker %d is down", info.Ordinal)
	}
	ctx, cancel := context.WithTimeout(ctx, g.cfg.FailureTimeout)
	defer cancel()
	addr := discovery.Join(s.host, g.cfg.DataPort)
	nc, err := g.dial(ctx, info.Ordinal, addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	in := newHelloReader(nc)
	h := g.greet(info.Ordinal)
	h.Purpose = p.String()
	if err = writeHello(nc, h); err == nil {
		h, err = readHello(in)
	}
	if err == nil && h.Refused != "" {
		err = &refusal{reason: h.Refused, detail: h.Detail, theirs: true}
	} else if err == nil {
		if _, no := g.check(h, info.Ordinal); no != nil {
			err = no
		} else if !sameRun(h.Broker, info) {
			err = errors.New("a different incarnation of the broker responded")
		}
	}
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = nc.Close()
		if no := asRefusal(err); no != nil {
			g.refused(info.Ordinal, addr, no)
		}
		return nil, err
	}
	in.grow(g.opt.MaxFrameBytes)
	return newDataConn(nc, in, h.Broker, p, true, g.doors[p], g.opt.MaxFrameBytes), nil
}

// serveData serves an accepted connection of the data port.
func (g *gossiper) serveData(nc *accepted) {
	_ = nc.SetDeadline(time.Now().Add(5 * g.cfg.FailureTimeout)) // a connection without deadlines fails at the first read
	in := newHelloReader(nc)
	h, err := readHello(in)
	if err == nil && h.Refused != "" {
		err = fmt.Errorf("%w: the dialer's hello is a rejection", errMessage)
	}
	peer, no := topology.Ordinal(-1), (*refusal)(nil)
	p := purposeOf(h.Purpose)
	switch {
	case errors.Is(err, errMessage) || errors.Is(err, errFrame):
		no = &refusal{reason: reasonMalformed, detail: err.Error()}
	case err != nil:
		if nc.heard.Load() && g.ctx.Err() == nil {
			g.refused(-1, nc.RemoteAddr().String(), noHello)
		}
		return // who dialed went away, or is too slow
	case p == 0 || g.doors[p].handler == nil:
		peer, no = h.Broker.Ordinal, &refusal{reason: reasonMalformed, detail: fmt.Sprintf("no handler for %q data connections", clip(h.Purpose))}
	default:
		peer = h.Broker.Ordinal
		_, no = g.check(h, -1)
	}
	if no != nil {
		g.refused(peer, nc.RemoteAddr().String(), no)
		answer := g.greet(max(peer, 0))
		answer.Refused, answer.Detail = no.reason, clip(no.detail)
		_ = writeHello(nc, answer) // the peer may be gone
		return
	}
	if err := writeHello(nc, g.greet(peer)); err != nil {
		return
	}
	_ = nc.SetDeadline(time.Time{})
	g.introduced(nc)
	in.grow(g.opt.MaxFrameBytes)
	c := newDataConn(nc.Conn, in, h.Broker, p, false, g.doors[p], g.opt.MaxFrameBytes)
	g.greeted(peer, false)
	g.heard(h.Broker, nc.RemoteAddr())
	g.runAccepted(c)
}

// runAccepted serves an accepted connection. The one that the peer had for that purpose before is gone first.
func (g *gossiper) runAccepted(c *dataConn) {
	key := acceptedKey{c.info.Ordinal, c.purpose}
	g.mu.Lock()
	before := g.accepted[key]
	g.accepted[key] = c
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.accepted[key] == c {
			delete(g.accepted, key)
		}
	}()
	if before != nil {
		before.Close()
		<-before.done
	}
	c.metrics.opened(1)
	defer c.metrics.opened(-1)
	err := c.run(func() {})
	g.noteBroken(c, err)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, ErrConnClosed) && !errors.Is(err, net.ErrClosed) {
		g.log.Debug().Err(err).Int("peer", int(c.info.Ordinal)).Stringer("purpose", c.purpose).Msg("data connection")
	}
}

// cutAccepted closes the accepted data connections that which holds for.
func (g *gossiper) cutAccepted(which func(*dataConn) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.accepted {
		if which(c) {
			c.Close()
		}
	}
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
