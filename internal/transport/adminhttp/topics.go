package adminhttp

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// newTopic is the body of a creation.
type newTopic struct {
	Name       string           `json:"name"`
	Partitions *json.RawMessage `json:"partitions"`
	Config     topicSettings    `json:"config"`
	DryRun     bool             `json:"dryRun"`
}

// parsePartitions returns a partition count, or 0 if the field is absent.
func parsePartitions(raw *json.RawMessage) (int, error) {
	if raw == nil {
		return 0, nil
	}
	n, err := wholeNumber(strings.Trim(string(*raw), `"`))
	if err != nil {
		return 0, fmt.Errorf("%w body: partitions: %w", topology.ErrInvalid, err)
	}
	return int(n), topology.CheckPartitions(int(n))
}

func (a *API) createTopic(w http.ResponseWriter, r *http.Request, body newTopic) error {
	partitions, err := parsePartitions(body.Partitions)
	if err != nil {
		return err
	}
	patch, err := body.Config.patch()
	if err != nil {
		return err
	}
	config := patch.Apply(topology.TopicConfig{})
	if body.DryRun {
		_, _, err := a.Topics.ValidateCreateTopic(r.Context(), httpd.CallerOf(r), body.Name, partitions, config)
		return httpd.NoContent(w, err)
	}
	t, created, err := a.Topics.CreateTopic(r.Context(), httpd.CallerOf(r), body.Name, partitions, config)
	if err != nil {
		return err
	}
	status := http.StatusOK
	if created {
		status = http.StatusCreated
		w.Header().Set("Location", "/v1/topics/"+url.PathEscape(t.Name))
	}
	httpd.WriteJSON(w, status, t)
	return nil
}

// ensureTopic serves producers that need the partition count before their first write.
func (a *API) ensureTopic(w http.ResponseWriter, r *http.Request) error {
	body, release, err := httpd.ReadBody(w, r, maxBody)
	if err != nil {
		return err
	}
	release()
	if len(body) > 0 { // settings would be ignored
		return fmt.Errorf("%w body: expected none, got %d bytes; POST /v1/topics creates a topic with settings", topology.ErrInvalid, len(body))
	}
	t, err := a.Metadata.EnsureTopic(r.Context(), httpd.CallerOf(r), r.PathValue("topic"))
	return httpd.Respond(w, t, err)
}

func (a *API) patchTopic(w http.ResponseWriter, r *http.Request) error {
	var body struct {
		Partitions  *json.RawMessage `json:"partitions"`
		Config      topicSettings    `json:"config"`
		DryRun      bool             `json:"dryRun"`
		Declaration bool             `json:"declaration"`
	}
	err := httpd.ReadJSON(w, r, maxBody, &body)
	if err == nil && body.Config == nil && body.Partitions == nil {
		err = fmt.Errorf(`%w body: missing field "config" or "partitions"`, topology.ErrInvalid)
	}
	if err != nil {
		return err
	}
	patch, err := body.Config.patch()
	if err != nil {
		return err
	}
	if patch.Partitions, err = parsePartitions(body.Partitions); err != nil {
		return err
	}
	patch.IsDeclaration = body.Declaration
	update := a.Topics.UpdateTopic
	if body.DryRun {
		update = a.Topics.ValidateUpdateTopic
	}
	t, err := update(r.Context(), httpd.CallerOf(r), r.PathValue("topic"), patch)
	return httpd.Respond(w, t, err)
}
