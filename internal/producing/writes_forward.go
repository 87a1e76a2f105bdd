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

// forwardJoint runs a joint attempt at another broker.
func (c *Coalescer) forwardJoint(to topology.Ordinal, writes []*jointWrite, deadline time.Time) {
	ctx, cancel := context.WithDeadline(context.Background(), attemptDeadline(deadline))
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
func (p *Producer) serveJoint(ctx context.Context, frame []byte) (response []byte) {
	var writes []*jointWrite
	r := &binread.BigEndian{Rest: frame[1:]}
	for len(r.Rest) > 0 {
		list := &recordList{workspace: &p.cfg.Coalescer.workspace, copied: true}
		defer list.release()
		w, err := p.readJointWrite(ctx, r, list)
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

// readJointWrite decodes the next write of a frame into list.
func (p *Producer) readJointWrite(ctx context.Context, r *binread.BigEndian, list *recordList) (*jointWrite, error) {
	length := r.Count(1)
	iw, err := decodeIdempotent(ctx, r.Bytes(length), list)
	if err != nil {
		return nil, err
	}
	if len(iw.records) != 1 || iw.expected != nil {
		return nil, fmt.Errorf("%w: a joint attempt takes single records without conditions", errFrame)
	}
	return &jointWrite{idempotentWrite: iw}, p.cfg.Coalescer.requireTopic(ctx, &iw.destination)
}
