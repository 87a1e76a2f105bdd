package interbroker

import (
	"net"

	"github.com/skeinmq/skein/internal/base/certs"
)

// socketWriter sends many buffers with few system calls, with or without TLS. Once it is in use,
// nothing else may write to the connection.
type socketWriter struct {
	socket net.Conn
	try    *tryWriter // nil if the socket has no non-blocking write

	tls        *certs.Conn // nil for plaintext
	ciphertext net.Buffers // encrypted but unsent
	backing    [1][]byte   // of ciphertext
}

func newSocketWriter(nc net.Conn) *socketWriter {
	w := &socketWriter{socket: nc}
	if c, ok := nc.(*certs.Conn); ok {
		w.socket = c.NetConn()
		if c.Encrypted() {
			w.tls = c
		}
	}
	w.try = newTryWriter(w.socket)
	return w
}

// write consumes bufs and reports whether everything was sent. With try it stops when the socket
// would block, and the caller must call it again even if bufs is empty.
func (w *socketWriter) write(bufs *net.Buffers, try bool) (done bool, err error) {
	if w.tls == nil {
		return w.writeSocket(bufs, try)
	}
	for len(w.ciphertext) > 0 || len(*bufs) > 0 {
		if len(w.ciphertext) == 0 {
			if w.backing[0], err = w.tls.Encrypt(bufs); err != nil {
				return false, err
			}
			w.ciphertext = w.backing[:]
		}
		if done, err = w.writeSocket(&w.ciphertext, try); !done {
			return false, err
		}
	}
	return true, nil
}

func (w *socketWriter) writeSocket(bufs *net.Buffers, try bool) (done bool, err error) {
	if try {
		err = w.try.write(bufs)
	} else {
		_, err = bufs.WriteTo(w.socket)
	}
	return err == nil && len(*bufs) == 0, err
}
