package replication

import (
	"context"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/cursor"
)

// outgoing is a frame on its way out.
type outgoing struct {
	head []byte
	bufs [][]byte
	refs []*Ref
	done func() // release, made once
}

var outgoings sync.Pool

func takeOutgoing() *outgoing {
	if o, ok := outgoings.Get().(*outgoing); ok {
		return o
	}
	o := &outgoing{}
	o.done = o.release
	return o
}

func (o *outgoing) release() {
	for i, ref := range o.refs {
		ref.Release()
		o.refs[i] = nil
	}
	clear(o.bufs)
	o.bufs, o.refs = o.bufs[:0], o.refs[:0]
	outgoings.Put(o)
}

// send encodes a message and queues it. A connection that does not take it is closed: it begins again with what the
// follower holds. mu is held.
func (r *Runner) send(e *Send) {
	cn := r.byID[e.Conn]
	if cn == nil {
		for _, ref := range e.Refs {
			ref.Release()
		}
		return
	}
	o := takeOutgoing()
	o.head = AppendHead(o.head[:0], e.Msg)
	o.bufs = append(o.bufs[:0], o.head)
	if m, ok := e.Msg.(*AppendChunks); ok {
		for i := range m.Chunks {
			o.bufs = append(o.bufs, m.Chunks[i].Batch)
		}
	}
	o.refs = append(o.refs, e.Refs...)
	if err := cn.Queue(e.Msg.kind(), o.bufs, o.done); err != nil {
		r.owner.do(func(context.Context) { cn.Close() })
		return
	}
	if !slices.Contains(r.unsent, cn) {
		r.unsent = append(r.unsent, cn)
	}
}

// unlock gives mu up, and has the connections send what was queued meanwhile: from this goroutine, as waking another one
// for each message costs more than the message.
func (r *Runner) unlock() {
	var few [8]Conn
	unsent := append(few[:0], r.unsent...)
	clear(r.unsent)
	r.unsent = r.unsent[:0]
	r.mu.Unlock()
	for _, cn := range unsent {
		cn.Flush()
	}
}

// Connected, Frame and Disconnected are called by the owner of the data connections: of one connection one after the
// other, and Frame only in between. payload is needed during the call only.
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

// incoming is a message of chunks that was received, with its bytes.
type incoming struct {
	msg     AppendChunks
	ref     Ref
	buf     []byte // a copy of the payload, unless release is set
	release func() // returns the payload to its connection
}

var incomings sync.Pool

func takeIncoming() *incoming {
	if in, ok := incomings.Get().(*incoming); ok {
		return in
	}
	in := &incoming{}
	in.ref.free = in.free
	return in
}

func (in *incoming) free() {
	clear(in.msg.Chunks)
	if in.release != nil {
		in.release()
	}
	incomings.Put(in)
}

// Frame takes a frame of a peer. One that is no message ends the connection.
func (r *Runner) Frame(cn Conn, kind byte, payload []byte) {
	m, err := decodeOwned(cn, kind, payload)
	if err != nil {
		r.log.Warn().Err(err).Int("peer", int(cn.Peer())).Msg("malformed frame from a peer; closing the connection")
		cn.Close()
		return
	}
	r.mu.Lock()
	defer r.unlock()
	id, ok := r.conns[cn]
	if !ok {
		if a, ok := m.(*AppendChunks); ok {
			a.ref.Release()
		}
		return
	}
	r.receivedEv = Received{Conn: id, Msg: m}
	r.stepLocked(&r.receivedEv)
}

// decodeOwned decodes a message that stays valid after Frame returns.
func decodeOwned(cn Conn, kind byte, payload []byte) (Message, error) {
	if kind != kindAppend {
		return Decode(kind, payload)
	}
	in := takeIncoming()
	if in.release = cn.KeepPayload(); in.release == nil {
		in.buf = append(in.buf[:0], payload...)
		payload = in.buf
	}
	in.ref.holders.Store(1)
	in.msg.ref = &in.ref
	rd := reader{cursor.BigEndian{Rest: payload}}
	in.msg.decode(&rd)
	if rd.Failed || len(rd.Rest) > 0 {
		in.ref.Release()
		return nil, ErrMalformed
	}
	return &in.msg, nil
}
