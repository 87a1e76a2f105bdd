package consumehttp

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// pausingSocket becomes writable again after each pause, unless its deadline was set meanwhile.
type pausingSocket struct {
	syscall.RawConn
	pause   time.Duration
	expired atomic.Bool
}

func (s *pausingSocket) Write(write func(uintptr) bool) error {
	for !write(0) {
		time.Sleep(s.pause)
		if s.expired.Load() {
			return os.ErrDeadlineExceeded
		}
	}
	return nil
}

// socketResponse passes its socket to a reader, as net/http does.
type socketResponse struct {
	http.ResponseWriter
	socket *pausingSocket
}

func (r socketResponse) ReadFrom(src io.Reader) (int64, error) { return io.Copy(r, src) }
func (r socketResponse) SyscallConn() (syscall.RawConn, error) { return r.socket, nil }

func (r socketResponse) SetWriteDeadline(time.Time) error {
	r.socket.expired.Store(true)
	return nil
}

// steppedFile sends stallBytes each time that the socket is writable.
type steppedFile struct{ core.SegmentFile }

func (steppedFile) SendFile(to syscall.RawConn, _ int64, n int) (sent int, err error) {
	err = to.Write(func(uintptr) bool {
		sent += stallBytes
		return sent == n
	})
	return sent, err
}

func TestSendFileDisconnectsOnlyAStalledClient(t *testing.T) {
	for pause, want := range map[time.Duration]error{StallTimeout * 3 / 4: nil, StallTimeout * 5 / 4: os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			response := socketResponse{httptest.NewRecorder(), &pausingSocket{pause: pause}}
			w := &responseWriter{contended: func() bool { return true }, w: response, rc: http.NewResponseController(response)}
			err := w.sendFile(core.FileRange{File: steppedFile{}, Len: 4 * stallBytes})
			if err != want {
				t.Errorf("with pauses of %v: got %v, want %v", pause, err, want)
			}
		})
	}
}
