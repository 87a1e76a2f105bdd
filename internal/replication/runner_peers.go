package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// outgoing is a queued frame.
type outgoing struct {
	head []byte
	bufs [][]byte
	refs []*Ref
	done func() // release, bound once to avoid an allocation
}

var outgoings pool[outgoing]

func (o *outgoing) release() {
	for i, ref := range o.refs {
		ref.Release()
		o.refs[i] = nil
	}
	clear(o.bufs)
	o.bufs, o.refs = o.bufs[:0], o.refs[:0]
	outgoings.Put(o)
}

// send encodes and queues a message. It closes a connection that rejects it, which restarts the
// sessions. mu is held.
func (r *Runner) send(e *Send) {
	cn := r.byID[e.Conn]
	if cn == nil {
		for _, ref := range e.Refs {
			ref.Release()
		}
		return
	}
	o := outgoings.take(func(o *outgoing) { o.done = o.release })
	o.head = wire.AppendHead(o.head[:0], e.Msg)
	o.bufs = append(o.bufs[:0], o.head)
	if m, ok := e.Msg.(*wire.Append); ok {
		for i := range m.Entries {
			o.bufs = append(o.bufs, m.Entries[i].Batch)
		}
	}
	o.refs = append(o.refs, e.Refs...)
	if err := cn.Queue(e.Msg.Kind(), o.bufs, o.done); err != nil {
		r.owner.do(func(context.Context) { cn.Close() })
		return
	}
	if !slices.Contains(r.unflushed, cn) {
		r.unflushed = append(r.unflushed, cn)
	}
}

// unlock releases mu and flushes the connections on this goroutine, because waking another would
// cost more than the message.
func (r *Runner) unlock() {
	var few [8]Conn
	unflushed := append(few[:0], r.unflushed...)
	clear(r.unflushed)
	r.unflushed = r.unflushed[:0]
	r.mu.Unlock()
	for _, cn := range unflushed {
		cn.Flush()
	}
}

// Connected adds a connection. The calls of Connected, Frame and Disconnected for one connection
// must be serial, and in that order.
func (r *Runner) Connected(cn Conn) {
	r.mu.Lock()
	defer r.unlock()
	r.lastConn++
	r.conns[cn], r.byID[r.lastConn] = r.lastConn, cn
	r.stepLocked(Connected{Peer: cn.Peer(), Conn: r.lastConn, Dialed: cn.Dialed()})
}

// Disconnected forgets a connection.
func (r *Runner) Disconnected(cn Conn) {
	r.mu.Lock()
	defer r.unlock()
	id, ok := r.conns[cn]
	if !ok {
		return
	}
	delete(r.conns, cn)
	delete(r.byID, id)
	r.stepLocked(Disconnected{Conn: id})
}

// incoming is a received wire.Append with its bytes.
type incoming struct {
	msg     wire.Append
	ref     Ref
	buf     []byte // a copy of the payload, unless release is set
	release func() // returns the payload to its connection
}

var incomings pool[incoming]

func (in *incoming) free() {
	clear(in.msg.Entries)
	if in.release != nil {
		in.release()
	}
	incomings.Put(in)
}

// Frame handles a frame, whose payload is needed only during the call. A malformed frame closes the
// connection.
func (r *Runner) Frame(cn Conn, kind byte, payload []byte) {
	m, ref, err := decodeOwned(cn, kind, payload)
	if err != nil {
		r.log.Warn().Err(err).Int("peer", int(cn.Peer())).Msg("malformed frame from a peer; closing the connection")
		cn.Close()
		return
	}
	r.mu.Lock()
	defer r.unlock()
	id, ok := r.conns[cn]
	if !ok {
		ref.Release()
		return
	}
	r.receivedEvent = Received{Conn: id, Msg: m, Ref: ref}
	r.stepLocked(&r.receivedEvent)
}

// decodeOwned decodes a message that stays valid until the returned Ref, if any, is released.
func decodeOwned(cn Conn, kind byte, payload []byte) (wire.Message, *Ref, error) {
	if kind != wire.KindAppend {
		m, err := wire.Decode(kind, payload)
		return m, nil, err
	}
	in := incomings.take(func(in *incoming) { in.ref.free = in.free })
	if in.release = cn.KeepPayload(); in.release == nil {
		in.buf = append(in.buf[:0], payload...)
		payload = in.buf
	}
	in.ref.holders.Store(1)
	if err := wire.DecodeAppend(&in.msg, payload); err != nil {
		in.ref.Release()
		return nil, nil, err
	}
	return &in.msg, &in.ref, nil
}

// readBuf holds the batches of a catch-up read or a fetch.
type readBuf struct {
	ref     Ref
	buf     []byte
	batches []ReadBatch
}

var readBufs pool[readBuf]

func (b *readBuf) free() {
	if cap(b.buf) <= 2*maxReadBytes {
		readBufs.Put(b)
	}
}

// readForCatchUp carries out a Read (P3).
func (r *Runner) readForCatchUp(e *Read) {
	b := readBufs.take(func(b *readBuf) { b.ref.free = b.free })
	b.ref.holders.Store(1)
	res, buf, err := r.cfg.Store.ReadTo(e.Log, e.From, e.To, e.Max, b.buf)
	b.buf, b.batches = buf, b.batches[:0]
	bytes := 0
	for _, c := range res.Batches {
		bytes += len(c.Bytes)
		b.batches = append(b.batches, ReadBatch{Base: c.Header.BaseOffset, Next: c.Header.Next(), Batch: c.Bytes})
	}
	atHole := slices.ContainsFunc(slices.Concat(res.Damaged, res.Missing), func(hole data.OffsetRange) bool { return hole.From == e.From })
	if atHole || data.IsDiskError(err) {
		// A follower cannot skip offsets within a generation, and these may be lost. In the next
		// generation it continues at the decided end, and repair takes care of the rest (P3).
		r.owner.do(func(context.Context) { r.cfg.Owner.CannotWrite(e.Gen, "a lagging follower needs damaged records") })
	}
	if err == nil && len(res.Batches) == 0 {
		err = fmt.Errorf("no readable records in [%d, %d) of %s", e.From, e.To, e.Log)
	}
	start := topology.Offset(0)
	if gone, ok := errors.AsType[*data.OutOfRange](err); ok {
		start = gone.Start
	} else if err != nil && r.cfg.Topics.Known(e.Log.Topic) != TopicDeleted {
		r.log.Warn().Err(err).Stringer("topic", e.Log.Topic).Int32("partition", int32(e.Log.Partition)).
			Msg("failed to read record batches for a lagging follower")
	}
	r.metrics.catchUp.Add(float64(bytes))
	r.step(&BatchesRead{ID: e.ID, Start: start, Batches: b.batches, Ref: &b.ref, Err: err})
}
