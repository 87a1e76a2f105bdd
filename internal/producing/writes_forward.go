package producing

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/topology"
)

// encodeJoint encodes the writes of a joint attempt as a frame:
//
//	7:1 | for each write: length:4 | the frame of encodeIdempotent
//
// The response is the encodeIdempotentResult of each write, or a single one that rejects them all.
func encodeJoint(writes []*jointWrite) []byte {
	frame := []byte{frameJoint}
	for _, w := range writes {
		part := encodeIdempotent(w.idempotentWrite)
		frame = binary.BigEndian.AppendUint32(frame, uint32(len(part)))
		frame = append(frame, part...)
	}
	return frame
}

// forwardJoint runs a joint attempt at another broker. It takes its turn in the first write's range.
func (c *Coalescer) forwardJoint(ctx context.Context, to topology.Ordinal, writes []*jointWrite, deadline *writeDeadline) {
	first := writes[0]
	frame := queuedFrame{start: first.start, to: to, sender: first.sender}
	for _, w := range writes {
		frame.bytes += bytesOf(w.records)
	}
	frame.send = func(until time.Time) resultCode {
		c.sendJoint(to, writes, until)
		return first.queueCode(codeOf(first.err))
	}
	if err := c.forwardInTurn(ctx, frame, deadline); err != nil {
		failAll(writes, err)
	}
}

// sendJoint sends the frame of a joint attempt, and sets the outcomes.
func (c *Coalescer) sendJoint(to topology.Ordinal, writes []*jointWrite, until time.Time) {
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	response, err := c.cfg.Forwarder.Forward(ctx, to, [][]byte{encodeJoint(writes)}, func() {})
	if err != nil {
		outcome := topology.ErrOutcomeUnknown
		if errors.Is(err, ErrNotSent) {
			outcome = topology.ErrUnavailable
		}
		failAll(writes, fmt.Errorf("%w: the range leader, broker %d, is not responding: %w", outcome, to, err))
		return
	}
	if len(response) != len(writes)*idempotentResultBytes {
		_, code, _ := decodeIdempotentResult(response) // codeUnknown if it is malformed
		if code <= codeDuplicate {
			code = codeUnknown
		}
		failAll(writes, code.err(to))
		return
	}
	for i, w := range writes {
		result, code, _ := decodeIdempotentResult(response[i*idempotentResultBytes:][:idempotentResultBytes])
		w.result = result
		w.err = code.err(to)
	}
}

// serveJoint executes a forwarded joint attempt and returns the response.
func (p *Producer) serveJoint(ctx context.Context, frame []byte, lease *leaderLease) (response []byte) {
	var writes []*jointWrite
	r := &binread.BigEndian{Rest: frame[1:]}
	for len(r.Rest) > 0 {
		w, err := p.readJointWrite(ctx, r, lease)
		if err != nil {
			return p.respondIdempotent(idempotentResult{}, err)
		}
		writes = append(writes, w)
	}
	p.writeJoint(ctx, writes)
	for _, w := range writes {
		response = append(response, p.respondIdempotent(w.result, w.err)...)
	}
	return response
}

// jointWriteBytes is about the memory of a write's state at the leader, without its record.
const jointWriteBytes = 1 << 10

// readJointWrite decodes the next write of a frame.
func (p *Producer) readJointWrite(ctx context.Context, r *binread.BigEndian, lease *leaderLease) (*jointWrite, error) {
	if err := lease.grow(jointWriteBytes); err != nil {
		return nil, err
	}
	length := r.Count(1)
	iw, err := decodeIdempotent(r.Bytes(length), lease.grow)
	if err != nil {
		return nil, err
	}
	if len(iw.records) != 1 || iw.expected != nil {
		return nil, fmt.Errorf("%w: a joint attempt takes single records without conditions", errFrame)
	}
	return &jointWrite{idempotentWrite: iw}, p.cfg.Coalescer.requireTopic(ctx, &iw.destination)
}
