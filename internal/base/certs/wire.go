package certs

import (
	"net"
	"sync"
	"sync/atomic"
)

const (
	maxRecord       = 16 << 10 // plaintext bytes in a TLS record
	recordsPerWrite = 8
)

// wire is the socket as crypto/tls sees it. It replays the byte that protocol detection consumed,
// and can capture ciphertext instead of sending it.
type wire struct {
	net.Conn
	peeked  []byte
	capture atomic.Bool

	mu              sync.Mutex // reads also write, to send alerts and key updates
	captured, spare []byte
}

func (w *wire) Read(b []byte) (int, error) {
	if len(w.peeked) == 0 {
		return w.Conn.Read(b)
	}
	n := copy(b, w.peeked)
	w.peeked = w.peeked[n:]
	return n, nil
}

func (w *wire) Write(b []byte) (int, error) {
	if !w.capture.Load() {
		return w.Conn.Write(b)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.captured = append(w.captured, b...)
	return len(b), nil
}

// Encrypt consumes up to 128 KiB of bufs and returns the ciphertext, which the caller must send on
// NetConn before the next call. Write costs a record and a blocking system call per buffer; Encrypt
// fills records and leaves the caller free to send them in one non-blocking call.
//
// The connection must be Encrypted. Calls must not overlap, and Write must not be used afterwards.
func (c *Conn) Encrypt(bufs *net.Buffers) ([]byte, error) {
	w := &c.wire
	if c.record == nil {
		c.record = make([]byte, maxRecord)
		w.capture.Store(true)
	}
	for i := 0; i < recordsPerWrite && len(*bufs) > 0; i++ {
		n, _ := bufs.Read(c.record) // the only error is io.EOF
		if _, err := c.session.Load().Write(c.record[:n]); err != nil {
			return nil, err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.captured, w.spare = w.spare[:0], w.captured
	return w.spare, nil
}
