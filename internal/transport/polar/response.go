package polar

import (
	"errors"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// maxKeptAcks bounds the acknowledgment buffers that a connection keeps after a burst.
const maxKeptAcks = 1 << 10

// refuse answers a frame with an error.
func (c *conn) refuse(stream uint16, code errorCode, text string, kind ingest.Outcome) {
	c.s.counters[kind].Inc()
	c.answerDirect(stream, opError, code, text)
}

// answerDirect sends an answer that waits for no round.
func (c *conn) answerDirect(stream uint16, op opcode, code errorCode, text string) {
	c.pending.Add(1)
	c.mu.Lock()
	if op == opError {
		c.direct = appendErrorFrame(c.direct, stream, code, text)
	} else {
		c.direct = appendEmptyFrame(c.direct, op, stream)
	}
	c.directN++
	c.mu.Unlock()
	notify(c.work)
}

// answer takes the list of a round that is done. The round loop calls it.
func (c *conn) answer(acks []core.AppendAck) {
	c.mu.Lock()
	c.ready = append(c.ready, acks...)
	c.mu.Unlock()
	notify(c.work)
}

// writeAnswers sends answers until the reader has ended and all it took is answered, or the client is gone.
func (c *conn) writeAnswers() {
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
		notify(c.room)
		if cap(out) > maxReadBuffer {
			out = nil
		}
		if cap(acks) > maxKeptAcks {
			acks = nil
		}
	}
}

// send writes; a client that does not take its answers in time is gone.
func (c *conn) send(out []byte) {
	_ = c.nc.SetWriteDeadline(time.Now().Add(c.s.cfg.FrameTimeout))
	if _, err := c.nc.Write(out); err != nil {
		c.kill()
	}
}

// encode appends the answers of the list to dst and counts their outcomes.
func appendAcks(dst []byte, acks []core.AppendAck, counts *[ingest.NumOutcomes]int) []byte {
	var failed error // the last one, and what it is to a client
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
		if err != failed { // the very same error needs no second look
			failed = err
			code, text = binaryError(err)
			kind = ingest.OutcomeOf(err)
		}
		dst = appendErrorFrame(dst, uint16(a.Tag), code, text)
		counts[kind]++
	}
	return dst
}

// binaryError is what an error is to a client of the binary protocol (docs/design.md, section 6): codes 2 and 1 mean
// not written, an unknown outcome says so at the beginning of its text.
func binaryError(err error) (errorCode, string) {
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
