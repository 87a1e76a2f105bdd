package consumehttp

import (
	"io"
	"net/http"
	"sync"
	"syscall"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// canSendFile reports whether the response body reaches the socket without framing or encryption.
func canSendFile(r *http.Request) bool {
	return r.ProtoMajor == 1 && r.Method != http.MethodHead && httpd.ConnOf(r.Context()).PlainTCP()
}

// clientVerifies reports whether the client checks the checksums of the batches that it receives.
func clientVerifies(r *http.Request) bool { return r.Header.Get(verifyHeader) == "client" }

// copiesFiles reports whether the file ranges of a response go through copyFile. Only a poll has any on
// such a connection.
func copiesFiles(r *http.Request) bool { return clientVerifies(r) && !canSendFile(r) }

// writeFiles writes the file ranges, each after the bytes of body that precede it, and returns the
// rest of body.
func (w *responseWriter) writeFiles(body []byte, files core.FileRanges, writeFile func(core.FileRange) error) (rest []byte, _ error) {
	written := 0
	for _, r := range files {
		if err := w.write(body[written:r.At]); err != nil {
			return nil, err
		}
		if err := writeFile(r); err != nil {
			return nil, err
		}
		written = r.At
	}
	return body[written:], nil
}

// sendFile passes r from the page cache to the socket.
func (w *responseWriter) sendFile(r core.FileRange) error {
	if err := w.flush(); err != nil {
		return err
	}
	defer w.unwatch()
	sent := 0
	for to, direct := w.w.(io.ReaderFrom); direct; {
		w.watch()
		piece := filePiece{file: r.File, pos: r.Pos + int64(sent), size: min(r.Len-sent, stallBytes)}
		n, err := to.ReadFrom(piece)
		if sent += int(n); err != nil || sent == r.Len {
			return err
		}
		direct = int(n) == piece.size
	}
	w.unwatch() // a slow disk is not the client's fault
	return w.loadRest(r, sent)
}

// A copyBuffer is small enough to stay in the CPU cache between the read and the encryption.
type copyBuffer [128 << 10]byte

var copyBuffers = sync.Pool{New: func() any { return new(copyBuffer) }}

// copyFile replaces sendFile under TLS. It does not verify r, so the client must.
func (w *responseWriter) copyFile(r core.FileRange) error {
	file, isReadable := r.File.(io.ReaderAt)
	if !isReadable {
		return w.loadRest(r, 0)
	}
	buf := copyBuffers.Get().(*copyBuffer)
	defer copyBuffers.Put(buf)
	for sent := 0; sent < r.Len; {
		piece := buf[:min(len(buf), r.Len-sent)]
		n, _ := file.ReadAt(piece, r.Pos+int64(sent))
		if n < len(piece) {
			return w.loadRest(r, sent) // reports the error, and has the damage repaired
		}
		if err := w.write(piece); err != nil {
			return err
		}
		sent += n
	}
	return nil
}

// loadRest verifies r, and writes the part that has not been sent.
func (w *responseWriter) loadRest(r core.FileRange, sent int) error {
	batches, err := r.File.Load(r.Pos, r.Len, r.Base)
	if err != nil {
		return err
	}
	return w.write(batches[sent:])
}

// filePiece carries part of a file through net/http, whose ReadFrom counts the bytes. The connection of
// package httpd passes its socket to WriteTo. For any destination other than a socket it is empty.
type filePiece struct {
	file core.SegmentFile
	pos  int64
	size int
}

func (filePiece) Read([]byte) (int, error) { return 0, io.EOF }

func (p filePiece) Size() int64 { return int64(p.size) }

func (p filePiece) WriteTo(w io.Writer) (int64, error) {
	conn, ok := w.(syscall.Conn)
	if !ok {
		return 0, nil
	}
	socket, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	n, err := p.file.SendFile(socket, p.pos, p.size)
	return int64(n), err
}
