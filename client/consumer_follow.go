package client

import (
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// deliveriesMedia requests a following poll, whose response carries several deliveries (see
// docs/internals/formats.md).
const deliveriesMedia = itemsMedia + "; framing=deliveries"

const (
	maxDeliveries = 32                    // in one response
	followGap     = 50 * time.Millisecond // deliveries closer than this count as frequent
	followAfter   = 4                     // frequent deliveries in a row before polls follow
	bufferedDelay = 20 * time.Millisecond // a delivery delayed this long suggests a buffering proxy
	bufferedAfter = 3                     // delayed responses in a row before polls stop following
	bufferedPause = time.Minute           // until the next attempt
)

// followPolicy decides whether a source's polls follow. Following saves requests but delays
// acknowledgements, so it is used only for frequent, small deliveries on an unbuffered path.
type followPolicy struct {
	last     time.Time // of the latest delivery
	frequent int
	buffered int
	resume   time.Time
}

func (f *followPolicy) enabled() bool { return f.frequent >= followAfter && f.last.After(f.resume) }

// delivered records a delivery of the given size.
func (f *followPolicy) delivered(now time.Time, bytes int) {
	if f.frequent++; now.Sub(f.last) > followGap || bytes >= largeResponseBytes {
		f.frequent = 0
	}
	f.last = now
}

// followed records the delay that readDeliveries measured.
func (f *followPolicy) followed(delay time.Duration) {
	if delay < bufferedDelay {
		f.buffered = 0
	} else if f.buffered++; f.buffered >= bufferedAfter {
		f.resume = f.last.Add(bufferedPause)
	}
}

// readDeliveries passes each frame of body to deliver as an ordinary poll response, whose header is
// valid only during the call. limit bounds the size of a frame. It returns how much longer the first
// frame was in transit than the fastest one.
func readDeliveries(body io.Reader, limit int64, deliver func(*response) error) (delay time.Duration, _ error) {
	var prefix [12]byte
	var first time.Time
	res := &response{header: http.Header{}}
	for {
		if _, err := io.ReadFull(body, prefix[:]); err == io.EOF && !first.IsZero() {
			return delay, nil
		} else if err != nil {
			return 0, err
		}
		if first.IsZero() {
			first = time.Now()
		}
		sent := time.Duration(binary.BigEndian.Uint32(prefix[:])) * time.Millisecond
		delay = max(delay, sent-time.Since(first))
		headerBytes, itemBytes := int64(binary.BigEndian.Uint32(prefix[4:])), int64(binary.BigEndian.Uint32(prefix[8:]))
		frame, err := readBounded(&http.Response{Body: io.NopCloser(body), ContentLength: headerBytes + itemBytes}, limit)
		if err != nil {
			return 0, err
		}
		clear(res.header)
		res.header.Set("Content-Type", itemsType)
		for line := range strings.SplitSeq(string(frame[:headerBytes]), "\n") {
			name, value, ok := strings.Cut(line, ": ")
			if !ok {
				return 0, fmt.Errorf("%w: invalid delivery header %.40q", errItem, line)
			}
			res.header.Add(name, value)
		}
		if res.status, res.body = http.StatusOK, frame[headerBytes:]; itemBytes == 0 {
			res.status = http.StatusNoContent
		}
		if err := deliver(res); err != nil {
			return 0, err
		}
	}
}
