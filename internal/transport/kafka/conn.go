package kafka

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	maxPipelined = 32               // requests awaiting a response before reading pauses
	loginTimeout = 30 * time.Second // from connecting until the client is authenticated
	idleTimeout  = 10 * time.Minute // Kafka's default; clients close idle connections sooner
	startupWait  = 10 * time.Second // for a new broker to join its cluster
)

var errTooManyConnections = errors.New("the connection limit is reached; see max-connections")

// conn is a client connection. Kafka clients expect requests to take effect, and responses to
// arrive, in the order sent. Two goroutines provide that:
//
//  1. The reader reserves memory for a request, decodes it, starts it and queues it.
//  2. The writer finishes the queued requests in order, sends the responses and frees the memory.
//
// After a request that is not pipelined, the reader waits for the writer. It watches the socket
// meanwhile, so that a disconnect ends a long poll. Without memory the reader stops, and TCP slows
// the client down.
type conn struct {
	s       *Server
	nc      net.Conn
	socket  *timedReader
	in      *bufio.Reader // reads socket
	session session
	pending *httpd.PendingConn
	reset   *earlyReset
	spoke   bool    // the first request has begun
	router  *router // nil unless requests may be relayed

	reading     context.Context // ends when no further request will be read
	stopReading context.CancelCauseFunc
	queue       chan *exchange
	finished    chan struct{} // signals the response to a request that is not pipelined
}

// timedReader records when a read last returned.
type timedReader struct {
	io.Reader
	lastRead time.Time
}

func (r *timedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.lastRead = time.Now()
	return n, err
}

// exchange is a request on its way from the reader to the writer.
type exchange struct {
	call
	header
	finish    finisher
	pipelined bool
	forwarded bool               // another broker serves the request, which is not queued
	crossZone bool               // a fetch from a consumer that names another zone
	cancel    context.CancelFunc // of the request's timeout, or nil

	encoded, decoded, parked fair.Lease // see Pools
	// unparked means that the request is too large for the pools of waiting requests. It keeps encoded
	// and decoded, for at most requestTimeout.
	unparked bool
}

// serveConn reads requests until draining ends, and abandons them when ctx ends.
func (s *Server) serveConn(ctx, draining context.Context, nc net.Conn) {
	pending := s.cfg.Pools.Logins.Add(nc)
	defer pending.Remove()
	pending.Begin()
	var reset earlyReset
	reset.arm(nc)
	if s.cfg.TLS.Enabled() {
		nc = s.cfg.TLS.Server(pending.Metered(nc))
	}
	ctx, identity, closed := httpd.WithConn(ctx)
	defer closed()
	c := &conn{s: s, nc: nc, pending: pending, reset: &reset}
	c.session = session{caller: core.Caller{Conn: identity}, remoteAddr: nc.RemoteAddr(), encrypted: s.cfg.TLS.Enabled()}
	if s.cfg.Relay != nil {
		c.router = newRouter(c)
	}
	c.serve(ctx, draining)
}

// serve runs and closes a connection whose session identifies the client.
func (c *conn) serve(ctx, draining context.Context) {
	s, nc, reset := c.s, c.nc, c.reset
	defer nc.Close()
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	draining, drain := context.WithCancel(draining)
	defer drain()
	leave, err := s.cfg.Gate.Enter(drain, func() {
		reset.closeIfArmed()
		_ = nc.Close() // first, so that the client sees no response to a canceled request
		abort()
	})
	if err != nil {
		reset.closeIfArmed()
		return
	}
	defer leave()
	defer context.AfterFunc(ctx, func() { _ = nc.Close() })()
	c.socket, c.queue, c.finished = &timedReader{Reader: nc}, make(chan *exchange, maxPipelined), make(chan struct{}, 1)
	c.in = bufio.NewReaderSize(c.socket, readBufferBytes)
	c.reading, c.stopReading = context.WithCancelCause(draining)
	context.AfterFunc(c.reading, func() { _ = nc.SetReadDeadline(time.Now()) })
	c.session.caller.Draining = c.reading.Done()
	if s.cfg.Guard == nil {
		c.session.caller.Host = httpd.HostOf(c.session.remoteAddr).String()
	}
	c.session.login.guard, c.session.login.nc, c.session.login.disconnect = s.cfg.Guard, nc, c.stopReading

	var writer sync.WaitGroup
	writer.Go(c.writeResponses)
	c.stopReading(c.contain(func() error { return c.readRequests(ctx) }))
	close(c.queue)
	c.router.closeTunnel()
	writer.Wait()
	s.cfg.shares.disconnect(ctx, &c.session)

	if draining.Err() != nil {
		reset.closeIfArmed()
	}
	reset.disarm()
	var lost *net.OpError
	if cause := context.Cause(c.reading); draining.Err() == nil && !errors.Is(cause, io.EOF) && !errors.Is(cause, errReconnect) && !errors.As(cause, &lost) {
		s.reject(nc, cause)
	}
	// Closing with unread input would reset the connection and discard the last responses.
	if half, ok := nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_ = nc.SetReadDeadline(time.Now().Add(250 * time.Millisecond))
		_, _ = io.Copy(io.Discard, nc)
	}
}

func (c *conn) readRequests(ctx context.Context) error {
	if !c.loggedIn() {
		c.session.login.timer = time.AfterFunc(loginTimeout, func() { c.stopReading(errors.New("the client did not authenticate in time")) })
		defer c.session.login.timer.Stop()
	}
	if err := c.awaitLevel(); err != nil {
		return err
	}
	mayHang := false // see losesCoordinator
	for c.reading.Err() == nil {
		x := &exchange{call: call{session: &c.session, cfg: &c.s.cfg}}
		if err := c.readRequest(ctx, x); err != nil {
			c.release(x)
			return err
		}
		if key := kmsg.Key(x.key); key != kmsg.AddPartitionsToTxn { // which the client sends in the background
			mayHang = key == kmsg.AddOffsetsToTxn && c.session.losesCoordinator()
		}
		if !x.forwarded {
			c.queue <- x
		}
		if err := c.router.lastRequest(); err != nil {
			return err
		}
		if x.forwarded {
			if err := c.router.awaitRequest(); err != nil {
				return err
			}
			continue
		}
		if x.pipelined {
			continue
		}
		if mayHang {
			<-c.finished
			if _, err := c.peek(1, addOffsetsPatience); isTimeout(err) {
				return errSilentAfterAddOffsets
			} else if err != nil {
				return err
			}
			continue
		}
		// A JoinGroup may take longer than idleTimeout, so a timeout is no error yet.
		if _, err := c.peek(1, idleTimeout); err != nil && !isTimeout(err) {
			return err
		}
		<-c.finished
	}
	return nil
}

// awaitLevel keeps Kafka clients out until this broker has joined its cluster, and so knows its level.
func (c *conn) awaitLevel() error {
	cluster := c.s.cfg.Cluster
	for end := time.Now().Add(startupWait); cluster.Level() == topology.LevelUnknown && time.Now().Before(end); {
		if !wait.Sleep(c.reading, 50*time.Millisecond) {
			break
		}
	}
	return topology.RequireLevel(cluster.Level(), topology.BaseLevel, "the Kafka listener")
}

func (c *conn) writeResponses() {
	for x := range c.queue {
		err := c.contain(func() error {
			resp, err := x.finish()
			if resp == nil || err != nil {
				return err
			}
			return c.writeResponse(x, resp)
		})
		if err != nil {
			c.stopReading(err)
			_ = c.nc.Close() // no later response may follow a missing one
		}
		c.reset.served(x.header)
		c.release(x)
		if !x.pipelined {
			c.loggedIn()
			if x.pause > 0 {
				wait.Sleep(c.reading, x.pause)
			}
			c.finished <- struct{}{}
		}
	}
}

func (c *conn) release(x *exchange) {
	if x.body != nil {
		x.body.Release()
	}
	c.s.cfg.Budget.Release(x.reserved)
	x.encoded.Release()
	x.decoded.Release()
	x.parked.Release()
	x.response.Release()
	if x.cancel != nil {
		x.cancel()
	}
}

// loggedIn reports whether the connection has a principal, and then takes it out of Pools.Logins.
func (c *conn) loggedIn() bool {
	done := c.s.cfg.Guard == nil || c.session.login.done
	if done {
		c.pending.Authenticated()
	}
	return done
}

// contain turns a panic into an error, as net/http does. Otherwise a client that retries its request
// would stop one broker after another.
func (c *conn) contain(fn func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
			c.s.cfg.Logger.Error().Err(err).Bytes("stack", debug.Stack()).Msg("panic in a Kafka request")
		}
	}()
	return fn()
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}
