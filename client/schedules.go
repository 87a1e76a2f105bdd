package client

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"net/url"
	"time"
)

// A Schedule makes the cluster write a record at set times, called ticks. It needs Topic, and either
// Every or Cron. Each record also gets the header skein-scheduled-at, with its tick in RFC 3339.
type Schedule struct {
	Topic      string
	Key, Value []byte
	Headers    []Header

	Every    time.Duration // 1 second or more
	Cron     string        // five fields, or a shorthand such as @daily
	TimeZone string        // the IANA zone of Cron; the default is UTC
	Paused   *bool         // if nil, a new schedule runs, and an existing one stays as it is

	// SkipIfUnfinished leaves out a tick while the previous job has not finished.
	SkipIfUnfinished bool
}

// A ScheduleStatus describes a stored schedule. Its Paused is never nil. A Value that is JSON can
// differ from the stored bytes in white space and escapes.
type ScheduleStatus struct {
	Schedule

	Name      string
	Redacted  bool      // Key, Value and Headers are left out, because the caller may not read the topic
	NextRun   time.Time // zero while it is paused
	LastRun   time.Time // zero before the first tick
	LastJobID string
	Error     string // why the due tick is not written yet

	LastSkipped time.Time // zero unless SkipIfUnfinished has left out a tick
}

type scheduleJSON struct {
	ScheduleStatus
	Key     jsonBytes
	Value   json.RawMessage
	Text    bool // Value is a string that holds the bytes
	Headers jsonHeaders
	Every   string
}

func (s *scheduleJSON) status() ScheduleStatus {
	status := s.ScheduleStatus
	status.Key = s.Key
	status.Value, _ = unwrapJSON(s.Value, s.Text || isWrapper(s.Value)) // brokers write valid wrappers
	status.Headers = s.Headers.headers()
	ms, _ := parseMillis(s.Every) // 0 for a cron schedule
	status.Every = time.Duration(ms * float64(time.Millisecond))
	return status
}

// PutSchedule creates or replaces a schedule. Repeating it changes nothing, so every replica of an
// application can call it when it starts.
func (c *Client) PutSchedule(ctx context.Context, name string, s Schedule) (ScheduleStatus, error) {
	body, err := encodeSchedule(&s)
	if err != nil {
		return ScheduleStatus{}, &notSentError{err}
	}
	return c.sendForSchedule(ctx, name, &call{method: http.MethodPut, header: jsonContent, body: body})
}

func encodeSchedule(s *Schedule) ([]byte, error) {
	if err := checkTopic(s.Topic); err != nil {
		return nil, err
	}
	fields, err := recordFields(&Record{Key: s.Key, Value: s.Value, Headers: s.Headers})
	if err != nil {
		return nil, err
	}
	fields["topic"] = s.Topic
	fields["cron"] = s.Cron
	fields["timeZone"] = s.TimeZone
	fields["paused"] = s.Paused
	fields["skipIfUnfinished"] = s.SkipIfUnfinished
	if s.Every != 0 {
		fields["every"] = s.Every.String()
	}
	return json.Marshal(fields)
}

// GetSchedule returns a schedule with its last and next runs. It fails with [ErrUnknownSchedule].
func (c *Client) GetSchedule(ctx context.Context, name string) (ScheduleStatus, error) {
	return c.sendForSchedule(ctx, name, &call{method: http.MethodGet})
}

func (c *Client) sendForSchedule(ctx context.Context, name string, request *call) (_ ScheduleStatus, err error) {
	request.path, err = schedulePath(name)
	if err != nil {
		return ScheduleStatus{}, err
	}
	var schedule scheduleJSON
	if err := c.manage(ctx, request, &schedule); err != nil {
		return ScheduleStatus{}, err
	}
	return schedule.status(), nil
}

// A ScheduleFilter selects the schedules of [Client.ListSchedules]. Its zero value selects all.
type ScheduleFilter struct {
	Topic string
}

// ListSchedules yields schedules by name. It ends after an error.
func (c *Client) ListSchedules(ctx context.Context, f ScheduleFilter) iter.Seq2[ScheduleStatus, error] {
	query := queryOf(map[string]string{"topic": f.Topic, "limit": "100"})
	return c.list(ctx, call{method: http.MethodGet, path: "/v1/schedules", query: query}, nil, (*scheduleJSON).status)
}

// RunSchedule writes a schedule's record now, even during a pause, and returns its job's id. The id is
// empty if the cluster has stored the request, but has not written the record yet. A request whose
// outcome is unknown is not repeated. It fails with [ErrUnknownSchedule].
func (c *Client) RunSchedule(ctx context.Context, name string) (jobID string, _ error) {
	path, err := schedulePath(name)
	if err != nil {
		return "", err
	}
	var result struct{ JobID string }
	err = c.manage(ctx, &call{method: http.MethodPost, path: path + "/run", once: true}, &result)
	return result.JobID, err
}

// DeleteSchedule deletes a schedule. It fails with [ErrUnknownSchedule].
func (c *Client) DeleteSchedule(ctx context.Context, name string) error {
	path, err := schedulePath(name)
	if err != nil {
		return err
	}
	err = c.manage(ctx, &call{method: http.MethodDelete, path: path}, nil)
	if errors.Is(err, ErrOutcomeUnknown) && errors.Is(err, ErrUnknownSchedule) {
		return nil // an attempt whose response was lost has deleted it
	}
	return err
}

func schedulePath(name string) (string, error) {
	if err := checkName("schedule", name, 255); err != nil {
		return "", &notSentError{err}
	}
	return "/v1/schedules/" + url.PathEscape(name), nil
}
