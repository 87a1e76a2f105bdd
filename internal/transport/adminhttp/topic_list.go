package adminhttp

import (
	"net/http"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// listedTopic is an element of the topic list.
type listedTopic struct {
	core.TopicInfo
	Usage *topicUsage `json:"usage,omitempty"` // nil unless every partition's leader has reported
}

type topicUsage struct {
	Bytes            int64   `json:"bytes"`
	RecordsPerSecond float64 `json:"recordsPerSecond"`
}

// listTopics adds the topics' usage only on request, because that takes a call to every broker.
func (a *API) listTopics(w http.ResponseWriter, r *http.Request) error {
	withUsage, err := httpd.ParseBool(r.URL.Query(), "usage", false)
	if err != nil {
		return err
	}
	topics, err := a.Metadata.ListTopics(r.Context(), httpd.CallerOf(r))
	if err != nil {
		return err
	}
	var usage map[uuid.UUID]topology.TopicUsage
	if withUsage && len(topics) > 0 {
		usage = a.TopicUsage(r.Context())
	}
	list := make([]listedTopic, len(topics))
	for i, t := range topics {
		list[i].TopicInfo = t
		if u, ok := usage[t.ID]; ok && u.Partitions >= t.Partitions {
			list[i].Usage = &topicUsage{Bytes: u.Bytes, RecordsPerSecond: float64(u.Recent) / topology.RateWindow.Seconds()}
		}
	}
	return httpd.Respond(w, map[string]any{"topics": list}, nil)
}
