package interbroker

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Frames of streaming connections. The one who dialed asks, the other answers.
//
//	ask:    id:8 | JSON streamRequest
//	answer: id:8 | length of the head:4 | JSON streamHead | batches
const (
	kindStreamAsk    = 1
	kindStreamAnswer = 2
)

const (
	streamQueue   = 32 << 20 // bytes of answers that wait for one peer
	maxStreamPart = 4 << 20  // bytes of batches of one answer, unless one batch is larger
	maxStreamHead = 1 << 20
	maxAskers     = 4 // answers in the making or waiting to be sent, for one peer
)

// StreamResult is a part of a log of a peer.
type StreamResult struct {
	Peer          topology.Ordinal
	Batches       [][]byte           // whole, ascending; the first may begin before what was asked for
	Next          topology.Offset    // where to go on
	Missing       []data.OffsetRange // what the peer does not hold, up to Next
	Damaged       []data.OffsetRange // what it cannot read, up to Next
	Start         topology.Offset    // of the log of the peer
	End           topology.Offset
	HighWatermark topology.Offset
	Compaction    topology.Compaction
}

// streamRequest asks for records.
type streamRequest struct {
	Topic    topology.TopicDataID `json:"topic"`
	From     topology.Offset      `json:"from"`
	To       topology.Offset      `json:"to"`
	MaxBytes int                  `json:"maxBytes"`
}

// streamHead tells what comes with it.
type streamHead struct {
	Sizes         []int              `json:"sizes,omitempty"` // of the batches
	Next          topology.Offset    `json:"next"`
	Missing       []data.OffsetRange `json:"missing,omitempty"`
	Damaged       []data.OffsetRange `json:"damaged,omitempty"`
	Start         topology.Offset    `json:"start"`
	End           topology.Offset    `json:"end"`
	HighWatermark topology.Offset    `json:"highWatermark"`
	OutOfRange    bool               `json:"outOfRange,omitempty"`
	Code          string             `json:"code,omitempty"`
	Error         string             `json:"error,omitempty"`

	Compaction topology.Compaction `json:"compaction,omitzero"`
}

// streams is the DataHandler of streaming connections: it asks on those that were dialed and answers on the others.
type streams struct {
	peers   *peerSet
	datalog data.Datalog // nil if this broker serves no logs
	asked   *pendingRequests[*streamAnswer]

	mu   sync.Mutex
	busy map[Conn]int // under mu: answers in the making, by accepted connection
}

// streamAnswer is what came back; body is in a buffer of its own.
type streamAnswer struct {
	head streamHead
	body *memory.Block
}

func newStreams(peers *peerSet, datalog data.Datalog) *streams {
	return &streams{peers: peers, datalog: datalog, asked: newPendingRequests[*streamAnswer](), busy: map[Conn]int{}}
}

// Connected implements DataHandler.
func (s *streams) Connected(c Conn) { s.asked.Connected(c) }

// Disconnected implements DataHandler: who waits for an answer is told that there will be none.
func (s *streams) Disconnected(c Conn) {
	s.asked.Disconnected(c)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busy, c)
}

// Frame implements DataHandler.
func (s *streams) Frame(c Conn, kind byte, payload []byte) {
	if c.Dialed() {
		id, a, err := decodeAnswer(kind, payload)
		if err != nil {
			s.cut(c, err)
			return
		}
		if !s.asked.deliver(c, id, a) {
			a.body.Free()
		}
		return
	}
	id, q, err := decodeAsk(kind, payload)
	if err != nil {
		s.cut(c, err)
		return
	}
	s.mu.Lock()
	free := s.busy[c] < maxAskers
	if free {
		s.busy[c]++
	}
	s.mu.Unlock()
	if !free {
		s.answer(c, id, streamHead{Code: "busy", Error: topology.ErrBusy.Error()}, nil, nil)
		return
	}
	if !s.peers.work.start(func() { s.serve(c, id, q) }) {
		s.done(c)
	}
}

// cut closes a connection on which something came that makes no sense. It is counted and logged as a broken frame is.
func (s *streams) cut(c Conn, err error) {
	s.peers.metrics.brokenFrame(Streaming)
	if s.peers.hello.firstOf(refusalKey{c.Peer(), reasonFrame, !c.Dialed()}) {
		s.peers.log.Warn().Err(err).Int("peer", int(c.Peer())).Msg("closing the streaming connection")
	}
	c.Close()
}

func (s *streams) done(c Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, open := s.busy[c]; open {
		s.busy[c]--
	}
}

// serve reads what was asked for and answers.
func (s *streams) serve(c Conn, id uint64, q streamRequest) {
	buf := memory.NewBlock(min(q.MaxBytes, maxStreamPart))
	release := func() {
		buf.Free()
		s.done(c)
	}
	head, batches, err := s.read(q, buf.Bytes)
	if err != nil {
		code, _ := codeOf(err)
		head = streamHead{Code: code, Error: clip(err.Error()), Start: head.Start, End: head.End, HighWatermark: head.HighWatermark}
		if out, ok := errors.AsType[*data.OutOfRange](err); ok {
			head.OutOfRange = true
			head.Start, head.End = out.Start, out.End
		}
	}
	s.answer(c, id, head, batches, release)
}

func (s *streams) read(q streamRequest, buf []byte) (streamHead, [][]byte, error) {
	d := s.datalog
	if d == nil {
		return streamHead{}, nil, fmt.Errorf("logs are not open yet: %w", topology.ErrUnavailable)
	}
	info := d.Info(q.Topic.Log)
	head := streamHead{Next: q.From, Start: info.Start, End: info.End, HighWatermark: info.HighWatermark}
	to := q.To
	if q.Topic.Generation.Version == 0 {
		// Who names no generation wants what is decided. Above the high watermark there may be a tail that was decided away
		// and is not cut yet, as this broker has not heard of it: others have written other records at its offsets (P9).
		to = max(q.From, min(to, info.HighWatermark))
	}
	before := d.Compaction(q.Topic.Log)
	res, _, err := d.ReadTo(q.Topic.Log, q.From, to, min(q.MaxBytes, maxStreamPart), buf)
	if err != nil {
		return head, nil, err
	}
	head.Compaction = before.Through(d.Compaction(q.Topic.Log))
	batches := make([][]byte, len(res.Batches))
	for i, c := range res.Batches {
		batches[i] = c.Bytes
		head.Sizes = append(head.Sizes, len(c.Bytes))
	}
	head.Next, head.Missing, head.Damaged = res.Next, res.Missing, res.Damaged
	return head, batches, nil
}

// answer sends an answer; when the queue has no space for it, one that says so.
func (s *streams) answer(c Conn, id uint64, head streamHead, batches [][]byte, release func()) {
	b, err := json.Marshal(head)
	if err != nil {
		panic("interbroker: cannot encode a stream header: " + err.Error())
	}
	pre := make([]byte, 12, 12+len(b))
	binary.BigEndian.PutUint64(pre, id)
	binary.BigEndian.PutUint32(pre[8:], uint32(len(b)))
	bufs := append([][]byte{append(pre, b...)}, batches...)
	err = c.Send(kindStreamAnswer, bufs, release)
	switch {
	case err == nil || errors.Is(err, ErrConnClosed): // the one who asks learns of the latter
	case len(batches) > 0:
		code, _ := codeOf(topology.ErrBusy)
		if errors.Is(err, topology.ErrTooLarge) {
			code, _ = codeOf(err)
		}
		s.answer(c, id, streamHead{Code: code, Error: clip(err.Error())}, nil, nil)
	default:
		s.peers.log.Debug().Err(err).Int("peer", int(c.Peer())).Msg("failed to respond on a streaming connection")
		c.Close()
	}
}

func decodeAsk(kind byte, payload []byte) (uint64, streamRequest, error) {
	var q streamRequest
	if kind != kindStreamAsk || len(payload) < 8 || len(payload) > 64<<10 {
		return 0, q, fmt.Errorf("%w: kind %d with %d bytes", errMessage, kind, len(payload))
	}
	if err := decode(payload[8:], &q); err != nil {
		return 0, q, err
	}
	if q.From < 0 || q.To < q.From || q.MaxBytes < 0 || q.Topic.Log.Partition < 0 {
		return 0, q, fmt.Errorf("%w: records %d to %d, %d bytes", errMessage, q.From, q.To, q.MaxBytes)
	}
	return binary.BigEndian.Uint64(payload), q, nil
}

// decodeAnswer copies the batches of an answer.
func decodeAnswer(kind byte, payload []byte) (uint64, *streamAnswer, error) {
	if kind != kindStreamAnswer || len(payload) < 12 {
		return 0, nil, fmt.Errorf("%w: kind %d with %d bytes", errMessage, kind, len(payload))
	}
	n := binary.BigEndian.Uint32(payload[8:])
	if n > maxStreamHead || int(n) > len(payload)-12 {
		return 0, nil, fmt.Errorf("%w: header of %d bytes in a response of %d", errMessage, n, len(payload))
	}
	var a streamAnswer
	if err := decode(payload[12:12+n], &a.head); err != nil {
		return 0, nil, err
	}
	batches := payload[12+n:]
	total := 0
	for _, size := range a.head.Sizes {
		if size <= 0 || size > len(batches)-total {
			return 0, nil, fmt.Errorf("%w: record batches of %v in %d bytes", errMessage, a.head.Sizes[:min(len(a.head.Sizes), 8)], len(batches))
		}
		total += size
	}
	if total != len(batches) {
		return 0, nil, fmt.Errorf("%w: record batches of %d bytes in %d", errMessage, total, len(batches))
	}
	a.body = memory.NewBlock(len(batches))
	copy(a.body.Bytes, batches)
	return binary.BigEndian.Uint64(payload), &a, nil
}

// ask has one peer answer.
func (s *streams) ask(ctx context.Context, to topology.Ordinal, q streamRequest) (*streamAnswer, error) {
	const what = "stream"
	ctx, cancel := context.WithTimeout(ctx, s.peers.opt.CallTimeout)
	defer cancel()
	defer s.peers.beginCall(to)()
	c, ok := s.peers.dataConnection(ctx, to, Streaming)
	if !ok {
		return nil, notSent(to, what, errNoConnection)
	}
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	ch := make(chan *streamAnswer, 1)
	id, open := s.asked.await(c, ch)
	if !open {
		return nil, notSent(to, what, ErrConnClosed)
	}
	if err := c.Send(kindStreamAsk, [][]byte{binary.BigEndian.AppendUint64(nil, id), body}, nil); err != nil {
		s.giveUp(c, id, ch)
		return nil, notSent(to, what, err)
	}
	select {
	case a := <-ch:
		if a == nil {
			return nil, notSent(to, what, errLostReply)
		}
		if a.head.Error != "" || a.head.OutOfRange {
			a.body.Free()
			return nil, s.refusal(to, a.head)
		}
		return a, nil
	case <-ctx.Done():
		s.giveUp(c, id, ch)
		return nil, fmt.Errorf("%s: broker %d did not respond: %w: %w", what, to, topology.ErrUnavailable, ctx.Err())
	}
}

// giveUp forgets an ask. Its answer may have come meanwhile.
func (s *streams) giveUp(c Conn, id uint64, ch <-chan *streamAnswer) {
	s.asked.forget(c, id)
	select {
	case a := <-ch:
		if a != nil {
			a.body.Free()
		}
	default:
	}
}

// refusal is the error of a peer. One of *data.OutOfRange has the bounds of its log.
func (s *streams) refusal(to topology.Ordinal, h streamHead) error {
	if h.OutOfRange {
		return fmt.Errorf("stream: broker %d: %w", to, &data.OutOfRange{Start: h.Start, End: h.End})
	}
	return fmt.Errorf("stream: %w", &RemoteError{Peer: to, Code: h.Code, Text: clip(h.Error)})
}

// StreamFile asks the peers one after the other until one has records from the beginning on. Where none has, the answer is that of one
// who has later ones, or says that it holds none of them.
func (g *gossiper) StreamFile(ctx context.Context, peers []topology.Ordinal, topic *topology.TopicDataID, from, to topology.Offset,
	maxBytes int, buf []byte,
) (StreamResult, []byte, error) {
	var errs []error
	var best *StreamResult
	for _, p := range peers {
		a, err := g.streams.ask(ctx, p, streamRequest{Topic: *topic, From: from, To: to, MaxBytes: maxBytes})
		if err != nil {
			errs = append(errs, err)
			continue
		}
		res := a.result(p, a.body.Bytes)
		first := len(res.Batches) > 0 && !res.lacks(from)
		if best != nil && !first && (len(best.Batches) > 0 || len(res.Batches) == 0 && res.Next <= best.Next) {
			a.body.Free()
			continue
		}
		buf = append(buf[:0], a.body.Bytes...)
		a.body.Free()
		best = new(a.result(p, buf))
		if first {
			break
		}
	}
	if best != nil {
		return *best, buf, nil
	}
	return StreamResult{Next: from}, buf, errors.Join(errs...)
}

// result returns the response of a peer. Its batches alias rest, which holds the bytes of the body.
func (a *streamAnswer) result(peer topology.Ordinal, rest []byte) StreamResult {
	h := a.head
	res := StreamResult{Peer: peer, Next: h.Next, Missing: h.Missing, Damaged: h.Damaged, Start: h.Start, End: h.End, HighWatermark: h.HighWatermark, Compaction: h.Compaction}
	for _, n := range h.Sizes {
		res.Batches = append(res.Batches, rest[:n:n])
		rest = rest[n:]
	}
	return res
}

// lacks tells whether the peer does not have the record at an offset.
func (r *StreamResult) lacks(at topology.Offset) bool {
	return slices.ContainsFunc(slices.Concat(r.Missing, r.Damaged), func(gap data.OffsetRange) bool { return gap.From <= at && at < gap.To })
}
