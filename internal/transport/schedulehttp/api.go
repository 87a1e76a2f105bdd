// Package schedulehttp serves the routes under /v1/schedules.
package schedulehttp

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// maxBodyBytes is enough for the largest record, even if every byte is escaped.
const maxBodyBytes = 8 * core.MaxScheduleRecordBytes

// Records parses records as the produce routes do. producehttp.Handler documents its methods.
type Records interface {
	DecodeRecord(r *http.Request, encoded []byte) (topic string, _ recordbatch.Record, _ error)
	RefuseRecord(w http.ResponseWriter, err error)
}

// API serves schedules. All fields are required.
type API struct {
	Schedules core.Schedules
	Records   Records
}

// Register adds the routes to r.
func (a *API) Register(r *httpd.Router) {
	r.HandleFunc("GET /v1/schedules", a.handle(a.list))
	r.HandleFunc("GET /v1/schedules/{name}", a.handle(a.describe))
	r.HandleFunc("PUT /v1/schedules/{name}", a.handle(a.put))
	r.HandleFunc("PATCH /v1/schedules/{name}", a.handle(a.pause))
	r.HandleFunc("DELETE /v1/schedules/{name}", a.handle(a.delete))
	r.HandleFunc("POST /v1/schedules/{name}/run", a.handle(a.run))
}

func (a *API) handle(h func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		err := h(w, r)
		if err == nil {
			return
		}
		if errors.Is(err, topology.ErrNotFound) && !errors.Is(err, topology.ErrOutcomeUnknown) {
			w.Header().Set(httpd.ReasonHeader, "unknown-schedule")
		}
		a.Records.RefuseRecord(w, err)
	}
}

func (a *API) list(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), strconv.Itoa(core.MaxSchedulePage)))
	if err != nil || limit < 1 || limit > core.MaxSchedulePage {
		return core.Invalid("limit %.40q: must be between 1 and %d", query.Get("limit"), core.MaxSchedulePage)
	}
	withOutcomes, err := httpd.ParseBool(r.URL.Query(), "outcomes", false)
	if err != nil {
		return err
	}
	if withOutcomes {
		limit = min(limit, core.MaxScheduleOutcomes)
	}
	q := core.ScheduleQuery{Topic: query.Get("topic"), After: query.Get("after"), Limit: limit}
	page, err := a.Schedules.ListSchedules(r.Context(), httpd.CallerOf(r), q)
	if err != nil {
		return err
	}
	var list topology.ScheduleList
	list.Schedules, err = a.presentAll(r, page.Schedules, withOutcomes)
	if err != nil {
		return err
	}
	if page.More {
		list.Next = list.Schedules[len(list.Schedules)-1].Name
	}
	return httpd.Respond(w, list, nil)
}

func (a *API) describe(w http.ResponseWriter, r *http.Request) error {
	withOutcomes, err := httpd.ParseBool(r.URL.Query(), "outcomes", false)
	if err != nil {
		return err
	}
	status, err := a.Schedules.DescribeSchedule(r.Context(), httpd.CallerOf(r), r.PathValue("name"))
	if err != nil {
		return err
	}
	shown, err := a.presentAll(r, []core.ScheduleStatus{status}, withOutcomes)
	return httpd.Respond(w, shown[0], err)
}

func (a *API) presentAll(r *http.Request, list []core.ScheduleStatus, withOutcomes bool) ([]topology.Schedule, error) {
	shown := make([]topology.Schedule, len(list))
	for i := range list {
		shown[i] = present(&list[i])
	}
	if !withOutcomes || len(list) == 0 {
		return shown, nil
	}
	outcomes, err := a.Schedules.ScheduleOutcomes(r.Context(), httpd.CallerOf(r), list)
	for i := range outcomes {
		shown[i].Outcomes = &outcomes[i]
		shown[i].TimeZoneData = list[i].ZoneData
	}
	return shown, err
}

func (a *API) run(w http.ResponseWriter, r *http.Request) error {
	jobID, err := a.Schedules.RunSchedule(r.Context(), httpd.CallerOf(r), target(r))
	if err != nil {
		return err
	}
	httpd.WriteJSON(w, http.StatusAccepted, topology.ScheduleRunResult{JobID: jobID})
	return nil
}

// definition is the body of a PUT.
type definition struct {
	Topic    json.RawMessage      `json:"topic"`
	Key      requestjson.Verbatim `json:"key"`
	Value    requestjson.Verbatim `json:"value"`
	Text     json.RawMessage      `json:"text"`
	Headers  json.RawMessage      `json:"headers"`
	Every    json.RawMessage      `json:"every"`
	Cron     string               `json:"cron"`
	TimeZone string               `json:"timeZone"`
	Paused   *bool                `json:"paused"`

	SkipIfUnfinished bool `json:"skipIfUnfinished"`

	// The remaining fields of a response are ignored, so that it can be edited and sent back.
	Name, Creator, NextRun, LastRun, LastJobID, Error, FailingSince json.RawMessage
	LastSkipped, TimeZoneData, Outcomes, StandbyOf                  json.RawMessage
}

// record returns the fields that form a JSON record. They keep their bytes, as a value is stored as written.
func (d *definition) record() []byte {
	record := fmt.Appendf(nil, `{"topic":%s,"value":%s`, d.Topic, d.Value)
	add := func(name string, value []byte) {
		if !isAbsent(value) {
			record = fmt.Appendf(record, `,%q:%s`, name, value)
		}
	}
	add("key", d.Key)
	add("text", d.Text)
	add("headers", d.Headers)
	return append(record, '}')
}

func isAbsent(field []byte) bool { return field == nil || string(field) == "null" }

// parseEvery requires a unit. Other routes read a bare number as milliseconds, but a schedule that was
// meant in seconds would then run a thousand times too often.
func parseEvery(field json.RawMessage) (topology.Duration, error) {
	if isAbsent(field) {
		return 0, nil
	}
	var text string
	if json.Unmarshal(field, &text) == nil {
		every, err := units.ParseDuration(units.Abbreviate(text))
		if err == nil && every > 0 {
			return topology.Duration(every), nil
		}
	}
	return 0, core.Invalid(`every %.40s: must be a duration of 1s or more with its unit, such as "30s", "5 minutes" or "1d"; for months, use cron`, field)
}

func (a *API) put(w http.ResponseWriter, r *http.Request) error {
	var body definition
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	if isAbsent(body.Topic) || body.Value == nil {
		return core.Invalid(`body: topic and value are required, as in {"topic":"jobs","value":{},"every":"5m"}`)
	}
	every, err := parseEvery(body.Every)
	if err != nil {
		return err
	}
	topic, record, err := a.Records.DecodeRecord(r, body.record())
	if err != nil {
		return err
	}
	put := core.SchedulePut{ScheduleTarget: target(r), Paused: body.Paused}
	put.Definition = core.ScheduleDefinition{
		Topic: topic, Key: record.Key, Value: record.Value, SkipIfUnfinished: body.SkipIfUnfinished,
		ScheduleTiming: core.ScheduleTiming{Every: every, Cron: body.Cron, TimeZone: body.TimeZone},
	}
	for _, h := range record.Headers {
		put.Definition.Headers = append(put.Definition.Headers, core.ScheduleHeader{Name: h.Key, Value: h.Value})
	}
	status, created, err := a.Schedules.PutSchedule(r.Context(), httpd.CallerOf(r), put)
	if err == nil && created {
		httpd.WriteJSON(w, http.StatusCreated, present(&status))
		return nil
	}
	return httpd.Respond(w, present(&status), err)
}

func (a *API) pause(w http.ResponseWriter, r *http.Request) error {
	var body struct {
		Paused *bool `json:"paused"`
	}
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	if body.Paused == nil {
		return core.Invalid(`body: send {"paused":true} or {"paused":false}`)
	}
	status, err := a.Schedules.PauseSchedule(r.Context(), httpd.CallerOf(r), target(r), *body.Paused)
	return httpd.Respond(w, present(&status), err)
}

func (a *API) delete(w http.ResponseWriter, r *http.Request) error {
	return httpd.NoContent(w, a.Schedules.DeleteSchedule(r.Context(), httpd.CallerOf(r), target(r)))
}

func target(r *http.Request) core.ScheduleTarget {
	return core.ScheduleTarget{Name: r.PathValue("name")}
}

func readJSON(w http.ResponseWriter, r *http.Request, v any) error {
	body, release, err := httpd.ReadBody(w, r, maxBodyBytes)
	if err != nil {
		return err
	}
	defer release()
	if !utf8.Valid(body) {
		return core.Invalid("body: not valid UTF-8")
	}
	return httpd.DecodeJSON(body, v)
}

// present returns the JSON form of a schedule.
func present(s *core.ScheduleStatus) topology.Schedule {
	out := topology.Schedule{
		Name: s.Name, Topic: s.Topic, Redacted: s.Redacted,
		Every: s.Every, Cron: s.Cron, TimeZone: s.TimeZone, Paused: s.Paused, Creator: s.Creator.Principal,
		LastRun: timeOf(s.Last.Tick), Error: s.Error, FailingSince: timeOf(s.FailingSince),
		SkipIfUnfinished: s.SkipIfUnfinished, LastSkipped: timeOf(s.Skipped), StandbyOf: s.StandbyOf,
	}
	if !s.Paused {
		out.NextRun = timeOf(s.Next)
	}
	if s.Last.Tick != 0 {
		out.LastJobID = s.Last.JobID().String()
	}
	if s.Redacted {
		return out
	}
	out.Key = recordjson.AppendBytes(nil, s.Key)
	out.Value, out.Text = recordjson.AppendValue(nil, s.Value, true)
	pairs := make([][2]json.RawMessage, len(s.Headers))
	for i, h := range s.Headers {
		pairs[i] = [2]json.RawMessage{recordjson.AppendBytes(nil, []byte(h.Name)), recordjson.AppendBytes(nil, h.Value)}
	}
	out.Headers, _ = json.Marshal(pairs) // they are valid JSON
	return out
}

// timeOf converts Unix ms, where 0 means none.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}
