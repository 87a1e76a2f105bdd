package httpd

import (
	"context"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
)

const (
	// uploadWait is how long a body waits for memory. It is less than the minute after which proxies
	// usually give up.
	uploadWait = 45 * time.Second
	// While others wait for memory, a sixteenth of a body must arrive in every stallTimeout, but no more
	// than maxStallBytes. A steady sender that needs two minutes sends a twelfth.
	maxStallBytes = 64 << 10
	stallTimeout  = 10 * time.Second

	// The rest of a rejected body is discarded up to maxDiscardBytes, and until its sender pauses for
	// discardPause.
	maxDiscardBytes = 128 << 20
	discardPause    = 5 * time.Second
)

// TimeoutHeader has the milliseconds after which a client gives up on a silent request. With the
// prefix "Skein-", earlier releases would warn about it.
const TimeoutHeader = "Client-Timeout"

// WithClientTimeout limits a wait for memory by the value of TimeoutHeader, if that is valid. The
// client then learns that nothing was stored. After its own timeout, it could not know.
func WithClientTimeout(ctx context.Context, value string) (context.Context, context.CancelFunc) {
	millis, err := strconv.ParseUint(value, 10, 31)
	if err != nil {
		return context.WithCancel(ctx)
	}
	timeout := time.Duration(millis) * time.Millisecond
	forResponse := min(timeout/2, time.Second)
	return context.WithTimeout(ctx, timeout-forResponse)
}

// Sender is the connection or stream over which a body arrives.
type Sender interface {
	// Pause calls wait, whose duration does not count against the body's deadline. The context ends
	// at shutdown or before the client's timeout, and has already ended if this sender must not wait.
	Pause(wait func(context.Context) error) error
	// Interrupt makes the current read and later ones time out. It is called from another goroutine.
	Interrupt()
	// SharesConnection reports whether other requests are running on the sender's connection.
	SharesConnection() bool
}

// Upload reads a request body and charges its memory to a pool, by the rules of fair.Lease.Receive.
// The zero Upload charges nothing.
type Upload struct {
	Lease fair.Lease

	src      io.Reader
	sender   Sender // nil outside a Server; such a body never waits
	need     fair.Need
	length   int64       // negative if unknown
	received int64       // bytes read so far
	renewed  int64       // received when the watch was last renewed
	watch    *stallWatch // nil unless the body is being read and holds memory
}

// Start begins to read src, whose length is negative if unknown. The caller must call Finish.
func (u *Upload) Start(src io.Reader, sender Sender, length int64, need fair.Need) {
	u.src = src
	u.sender = sender
	u.length = length
	u.need = need
}

// TryReserve is Reserve without waiting. It reports whether the memory was reserved.
func (u *Upload) TryReserve(total int64) bool {
	u.need.Now = total
	u.need.SharesConnection = u.sender != nil && u.sender.SharesConnection()
	return u.Lease.TryReceive(u.need)
}

// Reserve raises the body's memory to total, and waits for it if necessary. Its error is
// topology.ErrBusy.
func (u *Upload) Reserve(total int64) error {
	if u.TryReserve(total) {
		return nil
	}
	if u.sender == nil {
		return u.Lease.Receive(context.Background(), u.need, 0)
	}
	u.Arrived() // the wait is no stall of the sender's
	return u.sender.Pause(func(ctx context.Context) error { return u.Lease.Receive(ctx, u.need, uploadWait) })
}

// ReserveFinal is Reserve for a body that has arrived, and is now known to need total bytes.
func (u *Upload) ReserveFinal(total int64) error {
	u.need = fair.Whole(total)
	return u.Reserve(total)
}

// Read implements io.Reader.
func (u *Upload) Read(p []byte) (int, error) {
	size := min(max(u.length, u.received), u.Lease.Held())
	switch {
	case u.sender == nil, u.Lease.Held() == 0:
	case u.watch == nil:
		u.watch = watchStall(u.Lease, u.sender)
		u.renewed = u.received
	case u.received-u.renewed >= min(size/16, maxStallBytes):
		u.watch.timer.Reset(stallTimeout)
		u.renewed = u.received
	}
	n, err := u.src.Read(p)
	u.received += int64(n)
	return n, err
}

// Arrived ends the demand for progress until the next Read.
func (u *Upload) Arrived() {
	if u.watch != nil {
		u.watch.stop()
		u.watch = nil
	}
}

// Finish ends the upload, and keeps at most the given part of its memory in Lease.
func (u *Upload) Finish(keep int64) {
	u.Arrived()
	u.Lease.Resize(min(keep, u.Lease.Held()))
}

// stallWatch interrupts a sender that has stalled while others wait for its memory.
type stallWatch struct {
	mu      sync.Mutex
	timer   *time.Timer
	stopped bool // under mu; the sender may then serve another request
}

func watchStall(lease fair.Lease, sender Sender) *stallWatch {
	w := new(stallWatch)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(stallTimeout, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		switch {
		case w.stopped:
		case lease.Blocks():
			sender.Interrupt()
		default:
			w.timer.Reset(time.Second)
		}
	})
	return w
}

func (w *stallWatch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	w.timer.Stop()
}

// DiscardRejected reads the rest of a body after its error response was sent, for at most timeout.
// Many senders read the response only once they have written the whole body. Closing the connection
// earlier would reset it, and they would see a broken pipe instead of the status.
func DiscardRejected(body io.Reader, setReadDeadline func(time.Time) error, timeout time.Duration) {
	end := time.Now().Add(timeout)
	buf := make([]byte, 16<<10)
	for left := maxDiscardBytes; left > 0; {
		_ = setReadDeadline(time.Now().Add(min(discardPause, time.Until(end))))
		n, err := body.Read(buf)
		if err != nil {
			return
		}
		left -= n
	}
}
