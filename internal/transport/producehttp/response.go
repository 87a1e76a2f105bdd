package producehttp

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	// Published clients expect exactly this body and content type on success.
	bodyOK = "OK"
	typeOK = "text/html; charset=utf-8"

	headerDuplicate = "Skein-Duplicate"
	headerLeader    = "Skein-Leader"
)

// Values of the Skein-Reason header.
const (
	reasonStale = "stale-sequence"
	reasonGap   = "sequence-gap"
)

// Header values shared by all responses.
var (
	valueTypeOK   = []string{typeOK}
	valueTypeJSON = []string{"application/json"}
	valueLengthOK = []string{strconv.Itoa(len(bodyOK))}
	valueTrue     = []string{"true"}
)

// respond writes the response to req.
func respond(w http.ResponseWriter, req *request, err error) {
	h := w.Header()
	req.addLeader(h)
	req.addWarnings(w)
	if err != nil {
		writeError(w, err)
		return
	}
	if req.result.Duplicate {
		h[headerDuplicate] = valueTrue
	}
	if !req.WantReceipts {
		h["Content-Type"], h["Content-Length"] = valueTypeOK, valueLengthOK
		_, _ = w.Write([]byte(bodyOK))
		return
	}
	_ = req.writeReceipts(w, func(length int) {
		h["Content-Type"], h["Content-Length"] = valueTypeJSON, []string{strconv.Itoa(length)}
		if length > largeResponse || req.result.Receipts.Reserved() > largeResponse { // a client that stops reading must not keep its memory reservation
			_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))
		}
	})
}

func (r *request) addWarnings(w http.ResponseWriter) {
	for _, text := range r.warnings {
		httpd.Warn(w, text)
	}
}

// writeError writes the error response for err.
func writeError(w http.ResponseWriter, err error) {
	mismatch, _ := errors.AsType[*topology.OffsetMismatch](err)
	violation, _ := errors.AsType[*schemaViolation](err)
	switch {
	case errors.Is(err, topology.ErrOutcomeUnknown):
		httpd.RefuseError(w, err)
	case violation != nil && violation.stale != nil:
		httpd.RefuseError(w, fmt.Errorf("%v; a newer version may exist: %w", violation, violation.stale))
	case violation != nil:
		w.Header().Set(httpd.ReasonHeader, "schema-violation")
		httpd.RefuseWith(w, http.StatusBadRequest, violation.Error(), violation.members())
	case mismatch != nil:
		w.Header().Set(httpd.ReasonHeader, "offset-mismatch")
		detail := fmt.Sprintf("%v; read up to that end and append there (offsets such as those of transaction markers hold no record)", mismatch)
		httpd.RefuseWith(w, http.StatusConflict, detail, map[string]any{"highWatermark": mismatch.End})
	case errors.Is(err, core.ErrKeyReused):
		httpd.Refuse(w, http.StatusUnprocessableEntity, err.Error())
	case errors.Is(err, core.ErrStaleSequence):
		w.Header().Set(httpd.ReasonHeader, reasonStale)
		httpd.Refuse(w, http.StatusConflict, err.Error())
	case errors.Is(err, core.ErrTopicChanged):
		w.Header().Set(httpd.ReasonHeader, "topic-changed")
		httpd.RefuseError(w, err)
	case errors.Is(err, core.ErrPartitionsAdded):
		w.Header().Set(httpd.ReasonHeader, reasonPartitionsAdded)
		httpd.RefuseError(w, err)
	case errors.Is(err, core.ErrSequenceGap):
		httpd.RefuseRetry(w, http.StatusServiceUnavailable, err.Error(), time.Second, reasonGap)
	default:
		httpd.RefuseError(w, err)
	}
}

// addLeader names the leader of the requested partition, if known.
func (r *request) addLeader(h http.Header) {
	if r.result.HasLeader {
		h[headerLeader] = []string{strconv.Itoa(int(r.result.Leader))}
	}
}
