package apiclient

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skeinmq/skein/internal/core/topology"
)

// SchedulePath returns the route of a schedule.
func SchedulePath(name string) string { return "/v1/schedules/" + url.PathEscape(name) }

// NewSchedule is the definition of a schedule. Key, Value and Headers have the form of a JSON record.
type NewSchedule struct {
	Topic    string          `json:"topic"`
	Key      json.RawMessage `json:"key,omitempty"`
	Value    json.RawMessage `json:"value"`
	Headers  json.RawMessage `json:"headers,omitempty"`
	Every    string          `json:"every,omitempty"`
	Cron     string          `json:"cron,omitempty"`
	TimeZone string          `json:"timeZone,omitempty"`
	Paused   *bool           `json:"paused,omitempty"` // nil leaves a pause as it is

	SkipIfUnfinished bool `json:"skipIfUnfinished,omitempty"`
}

// PutSchedule creates or replaces a schedule.
func (c *Client) PutSchedule(ctx context.Context, name string, s NewSchedule, schemas SchemaChoice) (_ topology.Schedule, created bool, _ error) {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false) // the value is stored as written
	if err := encoder.Encode(s); err != nil {
		return topology.Schedule{}, false, fmt.Errorf("encode the schedule: %w", err)
	}
	var out topology.Schedule
	resp, err := c.do(ctx, request{
		method: http.MethodPut, path: SchedulePath(name), query: schemas.params().values(), accept: "application/json",
		header: http.Header{"Content-Type": {"application/json"}}, body: body.Bytes(), out: &out, idempotent: true,
	})
	if err != nil {
		return out, false, err
	}
	return out, resp.status == http.StatusCreated, nil
}

// Schedule describes a schedule, with the outcomes of its recent jobs.
func (c *Client) Schedule(ctx context.Context, name string) (topology.Schedule, json.RawMessage, error) {
	return getRaw[topology.Schedule](ctx, c, SchedulePath(name)+"?outcomes=true")
}

// SchedulePage returns the first schedules whose names follow after. topic may be empty for all topics.
func (c *Client) SchedulePage(ctx context.Context, topic, after string, withOutcomes bool) (topology.ScheduleList, error) {
	query := params{"topic": topic, "after": after, "outcomes": strconv.FormatBool(withOutcomes)}.values()
	return get[topology.ScheduleList](ctx, c, "/v1/schedules?"+query.Encode())
}

// Schedules lists the schedules of a topic, or all if topic is empty.
func (c *Client) Schedules(ctx context.Context, topic string, withOutcomes bool) ([]topology.Schedule, error) {
	all := []topology.Schedule{}
	for after := ""; ; {
		page, err := c.SchedulePage(ctx, topic, after, withOutcomes)
		if err != nil {
			return nil, err
		}
		all = append(all, page.Schedules...)
		if page.Next == "" {
			return all, nil
		}
		after = page.Next
	}
}

// PauseSchedule pauses or resumes a schedule.
func (c *Client) PauseSchedule(ctx context.Context, name string, paused bool) (topology.Schedule, error) {
	return call[topology.Schedule](ctx, c, http.MethodPatch, SchedulePath(name), map[string]bool{"paused": paused})
}

// RunSchedule writes a schedule's record now.
func (c *Client) RunSchedule(ctx context.Context, name string) (topology.ScheduleRunResult, error) {
	return call[topology.ScheduleRunResult](ctx, c, http.MethodPost, SchedulePath(name)+"/run", nil)
}

// DeleteSchedule deletes a schedule.
func (c *Client) DeleteSchedule(ctx context.Context, name string) error {
	return c.exec(ctx, http.MethodDelete, SchedulePath(name), nil)
}
