package consumehttp

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// deliveriesType is the media type of a following poll: see docs/internals/formats.md.
const deliveriesType = codec.BatchType + "; framing=deliveries"

const deliveryPrefixBytes = 12

// deliveryWriter writes the results of a following poll as frames of one response.
type deliveryWriter struct {
	out   *responseWriter
	began time.Time
	head  []byte
}

// beginDeliveries starts a framed response. The caller must call close.
func (a *API) beginDeliveries(w http.ResponseWriter, r *http.Request) *deliveryWriter {
	h := w.Header()
	h.Set("Content-Type", deliveriesType)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no")
	d := &deliveryWriter{out: a.newResponseWriter(w, r), began: time.Now(), head: make([]byte, deliveryPrefixBytes, 128)}
	_ = d.out.rc.SetWriteDeadline(d.began.Add(a.cfg.WriteTimeout)) // fails only without a connection
	return d
}

func (d *deliveryWriter) close() { d.out.close() }

// write sends p and returns the size of its records.
func (d *deliveryWriter) write(p *core.PollResult) (int, error) {
	b := append(d.head[:deliveryPrefixBytes], pollIDHeader+": "...)
	b = append(b, p.ID...)
	b = append(b, "\n"+assignmentHeader+": "...)
	b = strconv.AppendUint(b, p.Assignment, 16)
	if p.Ack != "" {
		b = fmt.Appendf(b, "\n%s: %s", ackHeader, p.Ack)
	}
	reportLost(p.Damaged, func(name, value string) { b = fmt.Appendf(b, "\n%s: %s", name, value) })
	size := p.Len()
	binary.BigEndian.PutUint32(b, uint32(time.Since(d.began).Milliseconds()))
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-deliveryPrefixBytes))
	binary.BigEndian.PutUint32(b[8:], uint32(size))
	d.head = b
	if err := d.out.write(b); err != nil {
		return 0, err
	}
	for _, part := range p.Parts {
		if err := d.out.write(part); err != nil {
			return 0, err
		}
	}
	return size, d.out.flush()
}
