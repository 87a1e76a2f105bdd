package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"reflect"
	"time"

	"github.com/skeinmq/skein/internal/fair"
	"github.com/skeinmq/skein/internal/memory"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	readBufferBytes = 8 << 10
	// maxFieldBytes limits a request without its records, and maxLoginBytes one that is permitted
	// before authentication.
	maxFieldBytes = 1 << 20
	maxLoginBytes = 32 << 10
	// Decoding takes up to decodedRatio times the encoded fields. The first freeFieldBytes are not
	// counted, so that heartbeats never wait for memory.
	decodedRatio   = 64
	freeFieldBytes = 2 << 10
	// Each list entry then takes about entryBytes until its response is sent.
	entryBytes = 512
	maxEntries = 1 << 17
	// A short Fetch is not measured, but it waits too. It counts with shortFetchRatio times its fields
	// beyond freeFetchBytes.
	shortFetchRatio = 16
	freeFetchBytes  = 512

	memoryWait = 30 * time.Second
	// A request that holds memory must deliver progressBytes in every progressTimeout.
	progressBytes   = 128 << 10
	progressTimeout = 10 * time.Second
)

// header is the fixed part of a request header.
type header struct {
	key, version  int16
	correlationID int32
	bare          bool // the frame is a SASL token without a header (SaslHandshake v0)
}

const headerBytes = 8

// readRequest reads and starts the next request. The caller releases x, also after an error.
func (c *conn) readRequest(ctx context.Context, x *exchange) error {
	size, err := c.readHeader(&x.header)
	if err != nil {
		return err
	}
	x.received = c.socket.lastRead
	name := kmsg.NameForKey(x.key)
	api, known := c.s.apis[x.key]
	supported := known && api.min <= x.version && x.version <= api.max
	if !supported && kmsg.Key(x.key) != kmsg.ApiVersions {
		return fmt.Errorf("unsupported request: %s (key %d), version %d", name, x.key, x.version)
	}
	if err := c.readBody(ctx, x, size); err != nil {
		return fmt.Errorf("read %s request: %w", name, err)
	}
	c.s.cfg.Metrics.requests.WithLabelValues(name).Inc()
	if !supported {
		x.version, x.finish = 0, c.s.apis.rejectVersion
		return nil
	}
	req, err := c.decode(x)
	if err != nil {
		return fmt.Errorf("decode %s request, version %d: %w", name, x.version, err)
	}
	if x.overShare && !api.pipelined {
		ctx, x.cancel = context.WithTimeout(ctx, overShareTimeout)
	}
	x.response = c.s.cfg.Pools.Responses.Lease(x.caller.Principal)
	if size := responseEstimate(req); size == fair.Unknown || size > freeResponseBytes {
		if err := x.response.Admit(c.reading, size, memoryWait); err != nil {
			return fmt.Errorf("respond to a %s request: %w", name, err)
		}
	}
	x.finish, x.pipelined = api.start(ctx, &x.call, req), api.pipelined
	return nil
}

// readHeader returns the size of the rest of the frame.
func (c *conn) readHeader(h *header) (size int, _ error) {
	b, err := c.peek(4, idleTimeout)
	if err != nil {
		return 0, err
	}
	size = int(int32(binary.BigEndian.Uint32(b)))
	switch {
	case b[0] == 0x16 && b[1] == 0x03:
		return 0, errors.New("the client uses TLS, but this port does not")
	case size < 0 || size > c.s.cfg.MaxRequestBytes:
		return 0, fmt.Errorf("the request declares %d bytes (%q); max-request-bytes is %d", size, b, c.s.cfg.MaxRequestBytes)
	case c.session.login.bare:
		*h = header{key: int16(kmsg.SASLAuthenticate), bare: true}
		_, err = c.in.Discard(4)
		return size, err
	case size < headerBytes:
		return 0, fmt.Errorf("a request of %d bytes has no header", size)
	}
	if b, err = c.peek(4+headerBytes, progressTimeout); err != nil {
		return 0, err
	}
	r := kbin.Reader{Src: b[4:]}
	*h = header{key: r.Int16(), version: r.Int16(), correlationID: r.Int32()}
	_, err = c.in.Discard(len(b))
	return size - headerBytes, err
}

// readBody reserves the whole body at once, because readers that each hold a part could deadlock.
// It first waits for a full read buffer, so that a declared size alone reserves nothing.
func (c *conn) readBody(ctx context.Context, x *exchange, size int) error {
	limit := maxFieldBytes
	switch kmsg.Key(x.key) {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate:
		limit = maxLoginBytes
	case kmsg.Produce:
		limit = c.s.cfg.MaxRequestBytes
		fallthrough
	default:
		if err := c.session.requireLogin(ctx); err != nil {
			return err
		}
	}
	if size > limit {
		return fmt.Errorf("it has %d bytes; the limit is %d", size, limit)
	}
	if _, err := c.peek(min(size, readBufferBytes), progressTimeout); err != nil {
		return err
	}
	if err := c.reserveBody(x, size); err != nil {
		return err
	}
	x.body = memory.NewBody(int64(size))
	x.body.Grow(size)
	x.body.Bytes = x.body.Bytes[:size]
	for rest := x.body.Bytes; len(rest) > 0; {
		c.expect(len(rest), progressTimeout)
		n, err := io.ReadAtLeast(c.in, rest, min(len(rest), progressBytes))
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

func (c *conn) reserveBody(x *exchange, size int) error {
	pools := &c.s.cfg.Pools
	switch {
	case !c.loggedIn():
		if !c.s.cfg.TLS.Enabled() { // otherwise the socket is metered
			c.pending.Received(size)
		}
		return nil
	case kmsg.Key(x.key) != kmsg.Produce:
		x.encoded = pools.Bodies.Lease(x.caller.Principal)
		return x.encoded.Admit(c.reading, int64(max(0, size-freeFieldBytes)), memoryWait)
	}
	x.encoded = pools.ProduceBodies.Lease(x.caller.Principal)
	if err := x.encoded.Admit(c.reading, int64(size), memoryWait); err != nil {
		return err
	}
	if err := c.s.cfg.Budget.Wait(c.reading, int64(size), memoryWait); err != nil {
		return err
	}
	x.reserved = int64(size)
	return nil
}

func (c *conn) decode(x *exchange) (kmsg.Request, error) {
	if x.bare {
		return &kmsg.SASLAuthenticateRequest{SASLAuthBytes: x.body.Bytes}, nil
	}
	req := kmsg.RequestForKey(x.key)
	req.SetVersion(x.version)
	r := kbin.Reader{Src: x.body.Bytes}
	if id := r.NullableString(); id != nil {
		x.clientID = *id
	}
	if req.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	if !r.Ok() {
		return nil, kbin.ErrNotEnoughData
	}
	fields, limit := len(r.Src), maxFieldBytes
	switch kmsg.Key(x.key) {
	case kmsg.Produce:
		fields -= recordBytes(r, req)
	case kmsg.SASLAuthenticate: // opaque bytes
		fields = 0
	case kmsg.ApiVersions, kmsg.SASLHandshake: // the client is not authenticated yet
		limit = freeFieldBytes
	}
	if fields > limit {
		return nil, fmt.Errorf("it has %d bytes that are not records; the limit is %d", fields, limit)
	}
	if fields <= freeFieldBytes {
		if kmsg.Key(x.key) == kmsg.Fetch && fields > freeFetchBytes {
			c.park(x, (fields-freeFetchBytes)*shortFetchRatio)
		}
		return req, req.ReadFrom(r.Src)
	}
	x.decoded = c.s.cfg.Pools.Decoding.Lease(x.caller.Principal)
	if err := x.decoded.Admit(c.reading, int64(fields-freeFieldBytes)*decodedRatio, memoryWait); err != nil {
		return nil, err
	}
	if err := req.ReadFrom(r.Src); err != nil {
		return nil, err
	}
	entries := countEntries(reflect.ValueOf(req).Elem())
	if entries > maxEntries {
		return nil, fmt.Errorf("its lists count as %d entries; the limit is %d", entries, maxEntries)
	}
	c.park(x, entries*entryBytes+2*fields)
	return req, nil
}

// countEntries returns the number of list entries and unknown tags in a decoded message. Handlers
// look up a topic's name once per partition, so entries under an overlong name count several times.
func countEntries(v reflect.Value) (n int) {
	switch v.Kind() {
	case reflect.Map:
		return v.Len()
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return 0
		}
		for i := range v.Len() {
			n += 1 + countEntries(v.Index(i))
		}
	case reflect.Struct:
		text := 0
		for i := range v.NumField() {
			if field := v.Field(i); field.Kind() == reflect.String {
				text += field.Len()
			} else {
				n += countEntries(field)
			}
		}
		n *= 1 + text/freeFieldBytes
	}
	return n
}

// recordBytes returns the size of the records in an encoded Produce request, or 0 if it is
// malformed. Unlike decoding, it needs constant memory.
func recordBytes(r kbin.Reader, req kmsg.Request) (total int) {
	flexible := req.IsFlexible()
	length := func(width int) int { // of a string, byte slice or array; null counts as empty
		switch {
		case flexible:
			return max(0, int(int32(r.Uvarint()))-1)
		case width == 2:
			return max(0, int(r.Int16()))
		}
		return max(0, int(r.Int32()))
	}
	skipTags := func() {
		if flexible {
			kmsg.SkipTags(&r)
		}
	}
	if req.GetVersion() >= 3 {
		r.Span(length(2)) // transactional ID
	}
	r.Span(2 + 4) // acks and timeout
	for topics := length(4); topics > 0 && r.Ok(); topics-- {
		r.Span(length(2))
		for partitions := length(4); partitions > 0 && r.Ok(); partitions-- {
			r.Int32()
			total += len(r.Span(length(4)))
			skipTags()
		}
		skipTags()
	}
	if !r.Ok() {
		return 0
	}
	return total
}

func (c *conn) peek(n int, timeout time.Duration) ([]byte, error) {
	c.expect(n, timeout)
	return c.in.Peek(n)
}

// expect sets the read deadline unless n bytes are buffered.
func (c *conn) expect(n int, timeout time.Duration) {
	if c.in.Buffered() >= n {
		return
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(timeout))
	if c.reading.Err() != nil { // the line above may have undone stopReading
		_ = c.nc.SetReadDeadline(time.Now())
	}
}
