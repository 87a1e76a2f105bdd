package kafka

import (
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A client must read a response within writeTimeout. The limit is long because the Java consumer
// reads only while the application polls. While others wait for the memory that it holds, a client
// is disconnected after stallTimeout.
const (
	writeTimeout = 5 * time.Minute
	stallTimeout = 5 * time.Second
)

// writeResponse sends resp in the version of its request.
func (c *conn) writeResponse(x *exchange, resp kmsg.Response) error {
	nc, h := c.nc, x.header
	buf := memory.NewBuffer()
	defer buf.Release()
	resp.SetVersion(h.version)
	estimate := responseSize(resp)
	if estimate <= freeResponseBytes {
		x.response.Release()
	} else {
		if x.response.Held() == 0 { // a request that holds some must not wait for more
			if err := x.response.Admit(c.reading, int64(estimate), memoryWait); err != nil {
				return fmt.Errorf("respond to a %s request: %w", kmsg.NameForKey(h.key), err)
			}
		}
		x.response.Resize(int64(estimate))
	}

	b := binary.BigEndian.AppendUint64(slices.Grow(buf.Bytes[:0], estimate+16), uint64(uint32(h.correlationID))) // after the size
	if resp.IsFlexible() && kmsg.Key(h.key) != kmsg.ApiVersions {
		b = append(b, 0) // no tagged fields
	}
	var fetch *recordWriter
	if r, ok := resp.(recordResponse); ok {
		fetch = r.encode(b)
		b = fetch.fields
	} else if sasl, ok := resp.(*kmsg.SASLAuthenticateResponse); ok && h.bare {
		if sasl.ErrorCode != 0 {
			return nil // closing the connection is the only signal
		}
		b = append(b[:4], sasl.SASLAuthBytes...)
	} else {
		b = resp.AppendTo(b)
	}
	if b == nil {
		return fmt.Errorf("respond to a %s request: %w", kmsg.NameForKey(h.key), errLongString)
	}
	buf.Bytes = b

	size := len(b) - 4
	timeout := progressTimeout * time.Duration(1+size/progressBytes)
	records := false // the write holds memory of the read budget
	if fetch != nil {
		size, timeout = size+fetch.omitted, writeTimeout
		if records = len(fetch.inserts) > 0 || size > smallFetchBytes; records {
			defer fetch.release()
		} else {
			fetch.release()
		}
	}
	binary.BigEndian.PutUint32(b, uint32(size))
	if x.crossZone {
		c.s.cfg.Metrics.crossZone.Add(float64(size))
	}

	_ = nc.SetWriteDeadline(time.Now().Add(timeout))
	if records || x.unparked || x.decoded.Held() > 0 || x.response.Held() > 0 {
		// The watcher may outlive this call, so it gets copies.
		encoded, decoded, response, caller := x.encoded, x.decoded, x.response, x.caller
		defer closeIfStalled(nc, func() bool {
			return records && c.s.cfg.Core.Fetcher.MemoryContended(caller) || encoded.Blocks() || decoded.Blocks() || response.Blocks()
		})()
	}
	if records {
		return fetch.writeTo(nc)
	}
	_, err := nc.Write(b)
	return err
}

// closeIfStalled closes nc once stallTimeout has passed and memory is contended.
func closeIfStalled(nc net.Conn, contended func() bool) (cancel func()) {
	canceled := make(chan struct{})
	timer := time.AfterFunc(stallTimeout, func() {
		for tick := time.Tick(time.Second); !contended(); {
			select {
			case <-tick:
			case <-canceled:
				return
			}
		}
		_ = nc.Close()
	})
	return func() {
		timer.Stop()
		close(canceled)
	}
}
