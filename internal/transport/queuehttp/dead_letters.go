package queuehttp

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func namesGroup(r *http.Request) bool { return r.PathValue("group") != "" }

// readLetterQuery parses the options that all routes of dead letters have, and admits the named others.
func readLetterQuery(w http.ResponseWriter, r *http.Request, others ...string) (q core.DeadLetterQuery, _ url.Values, _ error) {
	names := append([]string{idOption, "error", "location", "after", "deadLetterTopic"}, others...)
	if namesGroup(r) {
		names = append(names, letterOption)
	}
	if namesGroup(r) && r.Method != http.MethodPost {
		names = append(names, "closed")
	}
	options, err := readOptions(w, r, names...)
	if err != nil {
		return q, nil, err
	}
	q = core.DeadLetterQuery{Queue: r.PathValue("queue"), Topic: options.Get("deadLetterTopic"), Error: options.Get("error"), After: options.Get("after")}
	if namesGroup(r) {
		q.Queue = r.PathValue("group")
		q.IsGroup = true
	}
	q.WithClosed = flagOf(options, "closed", false)
	q.Location = topology.NormalLocation(options.Get("location"))
	if options.Has("location") && q.Location == "" {
		return q, nil, core.Invalid("location: must not be empty; %s selects the letters without one", topology.UnknownLocation)
	}
	for _, name := range []string{idOption, letterOption} {
		if values, given := options[name]; given && len(values) == 0 { // with an error, it would select more than was meant
			return q, nil, core.Invalid("%ss: must not be empty", name)
		}
	}
	for _, text := range options[letterOption] {
		at, err := core.ParseLetterLocation(text)
		if err != nil {
			return q, nil, err
		}
		q.Letters = append(q.Letters, at)
	}
	for _, text := range options[idOption] {
		id, err := topology.ParseJobIDIn(q.Queue, text)
		if err != nil {
			return q, nil, err
		}
		q.IDs = append(q.IDs, id)
	}
	return q, options, nil
}

func (a *API) listDeadLetters(w http.ResponseWriter, r *http.Request) error {
	q, options, err := readLetterQuery(w, r, "limit", "raw")
	if err != nil {
		return err
	}
	limit, err := strconv.Atoi(cmp.Or(options.Get("limit"), "100"))
	if err != nil {
		return core.Invalid("limit %.40q: must be between 1 and %d", options.Get("limit"), core.MaxDeadLetterPage)
	}
	raw := flagOf(options, "raw", false)
	page, err := a.DeadLetters.ListDeadLetters(r.Context(), httpd.CallerOf(r), q, limit)
	if err != nil {
		return err
	}
	body := letterPage{Topic: page.Topic, Letters: []letterJSON{}, Next: page.Next}
	for i := range page.Letters {
		body.Letters = append(body.Letters, encodeLetter(&page.Letters[i], raw))
	}
	return httpd.Respond(w, body, nil)
}

type letterPage struct {
	Topic   string       `json:"deadLetterTopic"`
	Letters []letterJSON `json:"letters"`
	Next    string       `json:"next,omitempty"`
}

// letterJSON describes the job with the fields of a received record.
type letterJSON struct {
	ID           string               `json:"id"`
	Error        string               `json:"error"`
	ErrorGroup   string               `json:"errorGroup"`
	Failure      *topology.Failure    `json:"failure,omitempty"`
	DiedAt       time.Time            `json:"diedAt"`
	Deliveries   int                  `json:"deliveries"`
	Verified     bool                 `json:"verified"`
	Closed       core.LetterOutcome   `json:"closed,omitempty"`
	Letter       core.LetterLocation  `json:"letter"`
	Topic        string               `json:"topic"`
	Partition    topology.Partition   `json:"partition"`
	Offset       topology.Offset      `json:"offset"`
	Timestamp    int64                `json:"timestamp"`
	Key          json.RawMessage      `json:"key"`
	Headers      [][2]json.RawMessage `json:"headers"`
	Value        json.RawMessage      `json:"value"`
	Text         bool                 `json:"text,omitempty"`
	OmittedBytes int                  `json:"omittedBytes,omitempty"`
}

func encodeLetter(l *core.DeadLetter, raw bool) letterJSON {
	out := letterJSON{
		ID: l.Job.String(), Error: l.Error, ErrorGroup: l.ErrorGroup, DiedAt: l.DiedAt, Deliveries: l.Deliveries, Verified: l.Verified,
		Letter: l.Letter, Topic: l.Job.Topic, Partition: l.Job.Partition, Offset: l.Job.Offset, Timestamp: l.Job.Timestamp,
		Key: recordjson.AppendBytes(nil, l.Record.Key), Headers: [][2]json.RawMessage{}, OmittedBytes: l.OmittedBytes,
		Failure: l.Failure, Closed: l.Closed,
	}
	for _, h := range l.Record.Headers {
		out.Headers = append(out.Headers, [2]json.RawMessage{recordjson.AppendBytes(nil, []byte(h.Key)), recordjson.AppendBytes(nil, h.Value)})
	}
	if raw {
		out.Value, out.Text = recordjson.AppendRawValue(nil, l.Record.Value)
	} else {
		out.Value, out.Text = recordjson.AppendValue(nil, l.Record.Value, true)
	}
	return out
}

func (a *API) countDeadLetters(w http.ResponseWriter, r *http.Request) error {
	q, options, err := readLetterQuery(w, r, "byLocation")
	if err != nil {
		return err
	}
	q.ByLocation = flagOf(options, "byLocation", false)
	counts, err := a.DeadLetters.CountDeadLetters(r.Context(), httpd.CallerOf(r), q)
	counts.Errors = httpd.OrEmpty(counts.Errors)
	return httpd.Respond(w, counts, err)
}

func (a *API) retryDeadLetters(w http.ResponseWriter, r *http.Request) error {
	return a.resolveDeadLetters(w, r, core.DeadLetterAction{}, "all", "dryRun", "produce", "onlyThisQueue")
}

func (a *API) discardDeadLetters(w http.ResponseWriter, r *http.Request) error {
	return a.resolveDeadLetters(w, r, core.DeadLetterAction{Discard: true}, "all", "dryRun")
}

func (a *API) resolveDeadLetters(w http.ResponseWriter, r *http.Request, action core.DeadLetterAction, names ...string) error {
	q, options, err := readLetterQuery(w, r, names...)
	if err != nil {
		return err
	}
	action.DeadLetterQuery = q
	action.All = flagOf(options, "all", false)
	action.DryRun = flagOf(options, "dryRun", false)
	action.Produce = flagOf(options, "produce", false)
	action.OnlyThisQueue = flagOf(options, "onlyThisQueue", false)
	result, err := a.DeadLetters.ResolveDeadLetters(r.Context(), httpd.CallerOf(r), action)
	result.SkippedLetters = httpd.OrEmpty(result.SkippedLetters)
	return httpd.Respond(w, result, err)
}
