package kafka

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	tunnelHelloTimeout = 5 * time.Second
	// A frame is copied in pieces of copyBytes. Between plaintext sockets, the kernel moves the rest of
	// a longer one through a pipe (splice). maxSplices limits the file descriptors of those pipes.
	copyBytes  = 32 << 10
	maxSplices = 16
)

var errTunnelEnded = fmt.Errorf("%w: the relay has ended", errReconnect)

// tunnel carries the requests of one client connection to another broker.
type tunnel struct {
	to     topology.Ordinal
	groups core.UserGroups // of the client, as the target knows them
	nc     net.Conn
	in     *bufio.Reader // reads nc
	close  func()        // call it once

	pending   atomic.Int32  // requests whose response has not been sent to the client
	idle      chan struct{} // signals that pending has reached 0
	finishing atomic.Bool
	ended     chan struct{} // closed when copyResponses returns
}

// openTunnel connects to a broker on behalf of a client.
func (s *Server) openTunnel(ctx context.Context, to topology.Ordinal, client *session) (_ *tunnel, err error) {
	m := s.cfg.Metrics
	defer func() {
		if err != nil {
			m.relayFailures.Inc()
			err = fmt.Errorf("relay to broker %d: %w", to, err)
		}
	}()
	if !s.cfg.ConnLimit.Take() {
		return nil, errors.New("this broker has reached its limit of open files")
	}
	m.relaysOut.Inc()
	ctx, cancel := context.WithCancel(ctx)
	t := &tunnel{to: to, groups: client.caller.Origin.Groups, idle: make(chan struct{}, 1), ended: make(chan struct{}), close: func() {
		cancel()
		m.relaysOut.Dec()
		s.cfg.ConnLimit.Leave()
	}}
	if t.nc, err = s.cfg.Relay.Dial(ctx, to); err == nil {
		t.in = bufio.NewReaderSize(t.nc, readBufferBytes)
		err = t.greet(client)
	}
	if err != nil {
		t.close()
		return nil, err
	}
	return t, nil
}

func (t *tunnel) greet(client *session) error {
	_ = t.nc.SetDeadline(time.Now().Add(tunnelHelloTimeout))
	defer func() { _ = t.nc.SetDeadline(time.Time{}) }()
	hello, err := json.Marshal(describeClient(client))
	if err != nil {
		return err
	}
	if err := writeSized(t.nc, hello); err != nil {
		return err
	}
	rejection, err := readSized(t.in, maxLoginBytes)
	if err == nil && len(rejection) > 0 {
		return errors.New(string(rejection))
	}
	return err
}

// send copies a request whose header was read from the client. The target limits its size and pace.
func (t *tunnel) send(c *conn, h header, size int, expectsResponse bool) error {
	if expectsResponse {
		t.pending.Add(1)
	}
	var head [4 + headerBytes]byte
	binary.BigEndian.PutUint32(head[:], uint32(headerBytes+size))
	binary.BigEndian.PutUint16(head[4:], uint16(h.key))
	binary.BigEndian.PutUint16(head[6:], uint16(h.version))
	binary.BigEndian.PutUint32(head[8:], uint32(h.correlationID))
	c.expect(size, writeTimeout)
	_ = t.nc.SetWriteDeadline(time.Now().Add(writeTimeout))
	c.s.cfg.Metrics.relayedRequests.Inc()
	return c.s.copyFrame(t.nc, head[:], c.in, c.nc, size)
}

// copyResponses writes to the client only while requests are pending, when the connection's own
// writer is idle. When the tunnel ends unasked, it ends the connection.
func (t *tunnel) copyResponses(c *conn) {
	defer close(t.ended)
	defer t.nc.Close()
	for {
		head, err := t.in.Peek(4)
		if err != nil || t.pending.Load() == 0 {
			break
		}
		size := 4 + int(binary.BigEndian.Uint32(head))
		_ = c.nc.SetWriteDeadline(time.Now().Add(writeTimeout))
		if c.s.copyFrame(c.nc, nil, t.in, t.nc, size) != nil {
			_ = c.nc.Close() // no later response may follow a partial one
			break
		}
		c.reset.disarm()
		if t.pending.Add(-1) == 0 {
			wait.Signal(t.idle)
		}
	}
	if t.pending.Load() > 0 {
		c.s.cfg.Metrics.relayFailures.Inc()
		c.reset.closeIfArmed()
	}
	if !t.finishing.Load() {
		c.stopReading(errTunnelEnded)
	}
}

// awaitResponses returns once the client was sent every response.
func (t *tunnel) awaitResponses(reading context.Context) error {
	for t.pending.Load() > 0 {
		select {
		case <-t.idle:
		case <-reading.Done():
			return context.Cause(reading)
		}
	}
	return nil
}

// finish closes the tunnel for writing, which ends long polls, and waits for the target to close it.
func (t *tunnel) finish() {
	t.finishing.Store(true)
	_ = t.nc.SetDeadline(time.Now().Add(writeTimeout))
	if half, ok := t.nc.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
		_ = t.nc.SetReadDeadline(time.Now().Add(time.Second)) // for responses that have arrived
	}
	<-t.ended
	t.close()
}

var copyBuffers = sync.Pool{New: func() any { return new([copyBytes]byte) }}

// copyFrame writes head, and then n bytes of in, which reads src.
func (s *Server) copyFrame(dst net.Conn, head []byte, in *bufio.Reader, src net.Conn, n int) error {
	s.cfg.Metrics.relayedBytes.Add(float64(len(head) + n))
	buf := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buf)
	used := copy(buf[:], head)
	copyPiece := func(size int) error {
		_, err := io.ReadFull(in, buf[used:used+size])
		if err == nil {
			_, err = dst.Write(buf[:used+size])
		}
		used, n = 0, n-size
		return err
	}
	if n > copyBytes && isPlaintext(dst) && isPlaintext(src) {
		select {
		case s.splices <- struct{}{}:
			defer func() { <-s.splices }()
			err := copyPiece(in.Buffered())
			if err == nil {
				_, err = io.CopyN(dst, src, int64(n))
			}
			return err
		default:
		}
	}
	for n > 0 || used > 0 {
		if err := copyPiece(min(n, copyBytes-used)); err != nil {
			return err
		}
	}
	return nil
}

func isPlaintext(nc net.Conn) bool {
	_, ok := nc.(*net.TCPConn)
	return ok
}

func writeSized(w io.Writer, b []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

func readSized(r io.Reader, limit int) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if int64(size) > int64(limit) {
		return nil, fmt.Errorf("a message has %d bytes; the limit is %d", size, limit)
	}
	b := make([]byte, size)
	_, err := io.ReadFull(r, b)
	return b, err
}
