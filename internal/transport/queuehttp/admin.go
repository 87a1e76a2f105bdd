package queuehttp

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) list(w http.ResponseWriter, r *http.Request) error {
	list, err := a.Queues.ListQueues(r.Context(), httpd.CallerOf(r), "")
	for i := range list {
		fillLists(&list[i].Queue)
	}
	return httpd.Respond(w, map[string]any{"queues": httpd.OrEmpty(list)}, err)
}

func (a *API) describe(w http.ResponseWriter, r *http.Request) error {
	status, err := a.Queues.DescribeQueue(r.Context(), httpd.CallerOf(r), r.PathValue("queue"))
	fillLists(&status.Queue)
	return httpd.Respond(w, status, err)
}

// change serves PUT and PATCH.
func (a *API) change(w http.ResponseWriter, r *http.Request) error {
	body, release, err := httpd.ReadBody(w, r, maxBodyBytes)
	if err != nil {
		return err
	}
	defer release()
	change := core.QueueChange{Name: r.PathValue("queue"), Mode: core.QueueUpdate}
	if r.Method == http.MethodPut {
		change.Mode = core.QueueCreate
	}
	fields := httpd.Fields{}
	if change.Mode == core.QueueUpdate || len(bytes.TrimSpace(body)) > 0 {
		if err := httpd.DecodeJSON(body, &fields); err != nil {
			return err
		}
	}
	const names = `an array of names such as ["jobs"]`
	topicsErr := takeField(fields, "topics", &change.Topics, names)
	addedErr := takeField(fields, "addTopics", &change.AddTopics, names)
	dryRunErr := takeField(fields, "dryRun", &change.ValidateOnly, "true or false")
	forceErr := takeField(fields, "force", &change.Force, "true or false")
	if err := cmp.Or(topicsErr, addedErr, dryRunErr, forceErr); err != nil {
		return err
	}
	if err := fields.RequireUnits("lease", "retryDelay", "retryDelayMax"); err != nil {
		return err
	}
	change.Settings, _ = json.Marshal(fields) // they were just decoded
	queue, created, err := a.Queues.ChangeQueue(r.Context(), httpd.CallerOf(r), change)
	fillLists(&queue)
	if strings.EqualFold(fields.Text("deadLetterTopic"), "none") {
		httpd.Warn(w, `deadLetterTopic "none" is the name of a topic; to drop dead jobs, set it to ""`)
	}
	if created && err == nil && !change.ValidateOnly {
		httpd.WriteJSON(w, http.StatusCreated, queue)
		return nil
	}
	return httpd.Respond(w, queue, err)
}

// takeField moves a field, if it is present, into v. expected describes its type.
func takeField(fields httpd.Fields, name string, v any, expected string) error {
	if value := fields[name]; value != nil && json.Unmarshal(value, v) != nil {
		return core.Invalid("%s %.100s: must be %s", name, value, expected)
	}
	delete(fields, name)
	return nil
}

func (a *API) delete(w http.ResponseWriter, r *http.Request) error {
	return httpd.NoContent(w, a.Queues.DeleteQueue(r.Context(), httpd.CallerOf(r), r.PathValue("queue")))
}

func (a *API) entries(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	limit, err := strconv.Atoi(cmp.Or(q.Get("limit"), "100"))
	if err != nil || limit < 1 || limit > core.MaxReceipts {
		return core.Invalid("limit %.40q: must be between 1 and %d", q.Get("limit"), core.MaxReceipts)
	}
	list, err := a.Queues.QueueEntries(r.Context(), httpd.CallerOf(r), r.PathValue("queue"), topology.QueueState(q.Get("state")), limit)
	return httpd.Respond(w, map[string]any{"records": httpd.OrEmpty(list)}, err)
}

func fillLists(q *topology.Queue) {
	q.Topics, q.Filter = httpd.OrEmpty(q.Topics), httpd.OrEmpty(q.Filter)
}
