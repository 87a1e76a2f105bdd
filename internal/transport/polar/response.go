package polar

import (
	"errors"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// maxKeptAcks bounds the acknowledgment buffers that a connection keeps after a burst.
const maxKeptAcks = 1 << 10

// reject responds to a frame with an error.
func (c *conn) reject(stream uint16, code errorCode, text string, kind ingest.Outcome) {
	c.s.counters[kind].Inc()
	c.respondNow(stream, opError, code, text)
}

// respondNow queues a response that does not depend on a group commit.
func (c *conn) respondNow(stream uint16, op opcode, code errorCode, text string) {
	c.pending.Add(1)
	c.mu.Lock()
	if op == opError {
		c.direct = appendErrorFrame(c.direct, stream, code, text)
	} else {
		c.direct = appendEmptyFrame(c.direct, op, stream)
	}
	c.directN++
	c.mu.Unlock()
	wait.Signal(c.work)
}

// onAcks queues the outcomes of a group commit for the writer.
func (c *conn) onAcks(acks []core.AppendAck) {
	c.mu.Lock()
	c.ready = append(c.ready, acks...)
	c.mu.Unlock()
	wait.Signal(c.work)
}

// writeResponses runs until the reader has ended and every frame has its response, or the client is
// gone.
func (c *conn) writeResponses() {
	var acks []core.AppendAck
	var out []byte
	for {
		c.mu.Lock()
		acks, c.ready = c.ready, acks[:0]
		out = append(out[:0], c.direct...)
		n := c.directN
		c.direct, c.directN = c.direct[:0], 0
		ended, dead := c.ended, c.dead
		c.mu.Unlock()

		if n == 0 && len(acks) == 0 {
			if dead || ended && c.pending.Load() == 0 {
				return
			}
			<-c.work
			continue
		}
		var counts [ingest.NumOutcomes]int
		n += len(acks)
		out = appendAcks(out, acks, &counts)
		for kind, k := range counts {
			if k > 0 {
				c.s.counters[kind].Add(float64(k))
			}
		}
		if !dead {
			c.send(out)
		}
		c.pending.Add(int64(-n))
		wait.Signal(c.capacity)
		if cap(out) > maxReadBuffer {
			out = nil
		}
		if cap(acks) > maxKeptAcks {
			acks = nil
		}
	}
}

// send writes out, and disconnects a client that does not read it in time.
func (c *conn) send(out []byte) {
	_ = c.nc.SetWriteDeadline(time.Now().Add(c.s.cfg.FrameTimeout))
	if _, err := c.nc.Write(out); err != nil {
		c.kill()
	}
}

// appendAcks appends a response for each acknowledgment to dst and counts the outcomes.
func appendAcks(dst []byte, acks []core.AppendAck, counts *[ingest.NumOutcomes]int) []byte {
	var failed error // the previous error; its encoding follows
	var code errorCode
	var text string
	var kind ingest.Outcome
	for _, a := range acks {
		err := a.Err
		if err == nil {
			dst = appendEmptyFrame(dst, opProduceResponse, uint16(a.Tag))
			counts[ingest.Written]++
			continue
		}
		if err != failed { // frames of one batch share their error
			failed = err
			code, text = encodeError(err)
			kind = ingest.OutcomeOf(err)
		}
		dst = appendErrorFrame(dst, uint16(a.Tag), code, text)
		counts[kind]++
	}
	return dst
}

// encodeError maps an error to its code and text. Codes 1 and 2 mean not written. The text of an
// unknown outcome starts with "outcome unknown:".
func encodeError(err error) (errorCode, string) {
	text := err.Error()
	switch {
	case errors.Is(err, topology.ErrOutcomeUnknown):
		if prefix := topology.ErrOutcomeUnknown.Error() + ":"; !strings.HasPrefix(text, prefix) {
			text = prefix + " " + text
		}
		return codeServer, text
	case errors.Is(err, topology.ErrNotLeader):
		return codeLeaderNotFound, text
	case errors.Is(err, topology.ErrBusy), errors.Is(err, topology.ErrUnavailable),
		errors.Is(err, topology.ErrShuttingDown), errors.Is(err, topology.ErrDiskFull):
		return codeRouting, text
	default:
		return codeServer, text
	}
}
