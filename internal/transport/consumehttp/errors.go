package consumehttp

import (
	"errors"
	"net/http"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// reject writes the error response for err, falling back to the shared mapping in httpd.
func reject(w http.ResponseWriter, err error) {
	if response, ok := errors.AsType[*peerResponse](err); ok {
		response.copyTo(w)
		return
	}
	if out, ok := errors.AsType[*topology.OutOfRange](err); ok {
		httpd.RefuseWith(w, http.StatusRequestedRangeNotSatisfiable, err.Error(), map[string]any{"start": out.Start, "highWatermark": out.End})
		return
	}
	if errors.Is(err, errTopicChanged) {
		w.Header().Set(httpd.ReasonHeader, reasonTopicChanged)
	}
	relayed, isRelayed := errors.AsType[*statusError](err)
	switch {
	case errors.Is(err, topology.ErrOutcomeUnknown), errors.Is(err, topology.ErrUnauthenticated), errors.Is(err, topology.ErrForbidden):
		httpd.RefuseError(w, err)
	case errors.Is(err, core.ErrStalePoll):
		w.Header().Set(httpd.ReasonHeader, string(core.PollSuperseded))
		httpd.Refuse(w, http.StatusConflict, err.Error())
	case errors.Is(err, core.ErrNotRegistered), errors.Is(err, core.ErrRevoked), errors.Is(err, core.ErrUnknownPoll):
		rejectWithHint(w, http.StatusConflict, err)
	case isRelayed:
		httpd.Refuse(w, relayed.status, relayed.detail)
	case errors.As(err, new(core.GroupError)):
		rejectWithHint(w, http.StatusBadRequest, err)
	default:
		httpd.RefuseError(w, err)
	}
}

// rejectWithHint writes err as a problem, with a hint field if err has one.
func rejectWithHint(w http.ResponseWriter, status int, err error) {
	if hinted, ok := errors.AsType[core.HintedError](err); ok {
		httpd.RefuseWith(w, status, err.Error(), map[string]any{"hint": hinted.Hint})
		return
	}
	httpd.Refuse(w, status, err.Error())
}
