package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// topicView is a topic as the API shows it. Config has what was set for it, EffectiveConfig what holds.
type topicView struct {
	topology.Topic
	EffectiveConfig topology.TopicConfig `json:"effectiveConfig"`
	Logs            []logView            `json:"logs,omitempty"` // only where one topic is asked for
}

// logView is a partition of a topic. Records lie at the offsets from Start up to, not with, End; readers see those below
// HighWatermark.
type logView struct {
	Partition     topology.Partition    `json:"partition"`
	Token         int64                 `json:"token,string"`
	Leader        *topology.Ordinal     `json:"leader"`     // null when no leader is known here
	Generation    *topology.Version     `json:"generation"` // that the leader leads in; null with Leader
	Start         topology.Offset       `json:"start"`
	End           topology.Offset       `json:"end"`
	HighWatermark topology.Offset       `json:"highWatermark"`
	Bytes         int64                 `json:"bytes"`
	Segments      int                   `json:"segments"`
	Oldest        time.Time             `json:"oldest,omitzero"` // append times
	Newest        time.Time             `json:"newest,omitzero"`
	Damaged       []topology.OffsetSpan `json:"damaged,omitempty"`
}

func (a *Admin) view(t topology.Topic) topicView {
	return topicView{Topic: t, EffectiveConfig: a.cfg.Topics.EffectiveConfig(t)}
}

func (a *Admin) listTopics(w http.ResponseWriter, _ *http.Request) {
	list := a.cfg.Topics.List()
	views := make([]topicView, len(list))
	for i, t := range list {
		views[i] = a.view(t)
	}
	httpd.WriteJSON(w, http.StatusOK, map[string]any{"topics": views})
}

// newTopic is the body of a creation.
type newTopic struct {
	Name       string           `json:"name"`
	Partitions *json.RawMessage `json:"partitions"`
	Config     topicSettings    `json:"config"`
}

func (a *Admin) createTopic(w http.ResponseWriter, r *http.Request) error {
	var body newTopic
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	partitions := 0
	if body.Partitions != nil {
		n, err := wholeNumber(strings.Trim(string(*body.Partitions), `"`))
		if err != nil {
			return fmt.Errorf("%w body: partitions: %w", topology.ErrInvalid, err)
		}
		partitions = int(n)
		if err := topology.CheckPartitions(partitions); err != nil {
			return err
		}
	}
	var config topology.TopicConfig
	if err := body.Config.decode(&config); err != nil {
		return err
	}
	t, created, err := a.cfg.Topics.Create(r.Context(), body.Name, partitions, config)
	if err != nil {
		return err
	}
	status := http.StatusOK
	if created {
		status = http.StatusCreated
		w.Header().Set("Location", "/v1/topics/"+url.PathEscape(t.Name))
	}
	httpd.WriteJSON(w, status, a.view(t))
	return nil
}

func (a *Admin) describeTopic(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("topic")
	if err := topology.CheckTopicName(name, true); err != nil {
		return err
	}
	t, err := a.cfg.Topics.Find(r.Context(), name)
	if err != nil {
		return err
	}
	a.answerTopic(w, r, t)
	return nil
}

// ensureTopic is describeTopic of a topic that is made first, as a first produce does, where there is none. Producers that
// choose partitions themselves have to know how many there are before they produce.
func (a *Admin) ensureTopic(w http.ResponseWriter, r *http.Request) error {
	body, release, err := httpd.ReadBody(w, r, maxBody)
	if err != nil {
		return err
	}
	release()
	if len(body) > 0 { // settings that would not hold
		return fmt.Errorf("%w body: expected none, got %d bytes; POST /v1/topics creates a topic with settings", topology.ErrInvalid, len(body))
	}
	t, err := a.cfg.Topics.Ensure(r.Context(), r.PathValue("topic"))
	if err != nil {
		return err
	}
	a.answerTopic(w, r, t)
	return nil
}

func (a *Admin) answerTopic(w http.ResponseWriter, r *http.Request, t topology.Topic) {
	v := a.view(t)
	infos := a.cfg.Logs.TopicInfo(t.ID)
	elsewhere := a.elsewhere(r.Context(), t)
	v.Logs = make([]logView, t.Partitions)
	for i := range v.Logs {
		p := topology.Partition(i)
		info := infos[p]
		if there, ok := elsewhere[p]; ok && there.HighWatermark >= info.HighWatermark {
			info.Start, info.HighWatermark, info.End = there.Start, there.HighWatermark, max(info.End, there.HighWatermark)
		}
		v.Logs[i] = a.logView(t, p, info)
	}
	httpd.WriteJSON(w, http.StatusOK, v)
}

// elsewhereTimeout is how long a description waits for those who lead what this broker holds no copy of. Clients describe
// topics to find leaders, so one of them that hangs must not hold that up.
const elsewhereTimeout = 300 * time.Millisecond

// elsewhere is where the logs of t begin and end of which this broker is no replica.
func (a *Admin) elsewhere(ctx context.Context, t topology.Topic) map[topology.Partition]data.LogInfo {
	if a.cfg.Ends == nil {
		return nil
	}
	self := a.cfg.Members.Self()
	var lacks []topology.Partition
	for p := range topology.Partition(t.Partitions) {
		if g, ok := a.cfg.Ownership.Leader(t.PartitionToken(p)); ok && g.Leader != self && !slices.Contains(g.Followers, self) {
			lacks = append(lacks, p)
		}
	}
	if len(lacks) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, elsewhereTimeout)
	defer cancel()
	ends := a.cfg.Ends(ctx, t)
	maps.DeleteFunc(ends, func(p topology.Partition, _ data.LogInfo) bool { return !slices.Contains(lacks, p) })
	return ends
}

func (a *Admin) logView(t topology.Topic, p topology.Partition, info data.LogInfo) logView {
	v := logView{
		Partition: p, Token: int64(t.PartitionToken(p)),
		Start: info.Start, End: info.End, HighWatermark: info.HighWatermark,
		Bytes: info.Bytes, Segments: info.Segments, Oldest: utc(info.Oldest), Newest: utc(info.Newest),
	}
	if g, ok := a.cfg.Ownership.Leader(t.PartitionToken(p)); ok {
		v.Leader, v.Generation = &g.Leader, &g.Version
	}
	for _, d := range a.cfg.Logs.Damaged(t.Log(p)) {
		v.Damaged = append(v.Damaged, topology.OffsetSpan{From: d.From, To: d.To})
	}
	return v
}

func utc(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.UTC()
}

func (a *Admin) patchTopic(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("topic")
	var body struct {
		Config topicSettings `json:"config"`
	}
	err := topology.CheckTopicName(name, false)
	if err == nil {
		err = readJSON(w, r, &body)
	}
	if err == nil && body.Config == nil {
		err = fmt.Errorf(`%w body: missing field "config"; the name and partitions of a topic cannot be changed`, topology.ErrInvalid)
	}
	if err != nil {
		return err
	}
	var patch topology.TopicPatch
	if err := body.Config.decode(&patch); err != nil {
		return err
	}
	t, err := a.cfg.Topics.Update(r.Context(), name, patch)
	if err != nil {
		return err
	}
	httpd.WriteJSON(w, http.StatusOK, a.view(t))
	return nil
}

func (a *Admin) deleteTopic(w http.ResponseWriter, r *http.Request) error {
	name := r.PathValue("topic")
	err := topology.CheckTopicName(name, false)
	if err == nil {
		err = a.cfg.Topics.Delete(r.Context(), name)
	}
	if err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
