package consuming

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// Offsets are meaningful only within one topic id. A reader without a group keeps its own offsets,
// so it receives the id and sends it back.
const (
	topicIDHeader      = "Skein-Topic-Id"
	topicIDParam       = "topicId"
	reasonTopicChanged = "topic-changed"
)

var errTopicChanged = errors.New("the topic was deleted and re-created, or this is a different cluster")

// identifyTopic reports the id of t in h, and checks it against the id that the query expects.
func identifyTopic(h http.Header, q url.Values, t *topology.Topic) error {
	h.Set(topicIDHeader, t.ID.String())
	v := q.Get(topicIDParam)
	if v == "" {
		return nil
	}
	want, err := uuid.Parse(v)
	if err != nil {
		return fmt.Errorf("%w %s %.64q: must be a UUID, as in the %s header", topology.ErrInvalid, topicIDParam, v, topicIDHeader)
	}
	if want != t.ID {
		return fmt.Errorf("%w: topic %q has id %s, not %s: %w", topology.ErrConflict, t.Name, t.ID, want, errTopicChanged)
	}
	return nil
}

// rejectReader responds with the error of a read or a stream.
func rejectReader(w http.ResponseWriter, err error) {
	if out, ok := errors.AsType[*data.OutOfRange](err); ok {
		httpd.RefuseWith(w, http.StatusRequestedRangeNotSatisfiable, err.Error(), map[string]any{"start": out.Start, "highWatermark": out.End})
		return
	}
	if errors.Is(err, errTopicChanged) {
		w.Header().Set(httpd.ReasonHeader, reasonTopicChanged)
	}
	refuse(w, err)
}
