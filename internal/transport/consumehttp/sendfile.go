package consumehttp

import (
	"io"
	"net/http"
	"syscall"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// canSendFile reports whether the response body reaches the socket without framing or encryption.
func canSendFile(r *http.Request) bool {
	return r.ProtoMajor == 1 && r.Method != http.MethodHead && httpd.ConnOf(r.Context()).PlainTCP()
}

// writeFiles writes the file ranges, each after the bytes of body that precede it, and returns the
// rest of body.
func (w *responseWriter) writeFiles(body []byte, files core.FileRanges) (rest []byte, _ error) {
	written := 0
	for _, r := range files {
		if err := w.write(body[written:r.At]); err != nil {
			return nil, err
		}
		if err := w.flush(); err != nil {
			return nil, err
		}
		if err := w.writeFile(r); err != nil {
			return nil, err
		}
		written = r.At
	}
	return body[written:], nil
}

func (w *responseWriter) writeFile(r core.FileRange) error {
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
	batches, err := r.File.Load(r.Pos, r.Len, r.Base)
	if err != nil {
		return err
	}
	return w.write(batches[sent:])
}

// filePiece carries part of a file through net/http, whose ReadFrom counts the bytes and passes the
// connection to WriteTo. For any destination other than a socket it is empty.
type filePiece struct {
	file core.SegmentFile
	pos  int64
	size int
}

func (filePiece) Read([]byte) (int, error) { return 0, io.EOF }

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
