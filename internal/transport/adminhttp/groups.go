package adminhttp

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) listGroups(w http.ResponseWriter, r *http.Request) error {
	list, err := a.Groups.ListGroups(r.Context(), httpd.CallerOf(r), "")
	if errors.Is(err, core.ErrPartialList) {
		httpd.Warn(w, err.Error())
		err = nil
	}
	return httpd.Respond(w, map[string]any{"groups": httpd.OrEmpty(list)}, err)
}

func (a *API) describeGroup(w http.ResponseWriter, r *http.Request) error {
	g, err := a.Groups.DescribeGroup(r.Context(), httpd.CallerOf(r), r.PathValue("group"))
	if g.Incomplete {
		httpd.Warn(w, "some ranges cannot be read; the group may have offsets in further topics")
	}
	g.Members, g.Partitions = httpd.OrEmpty(g.Members), httpd.OrEmpty(g.Partitions)
	return httpd.Respond(w, g, err)
}

func (a *API) seekGroup(w http.ResponseWriter, r *http.Request, body topology.SeekRequest) error {
	if err := readSeekPartition(r.URL.Query(), &body); err != nil {
		return err
	}
	changes, err := a.Groups.SeekGroup(r.Context(), httpd.CallerOf(r), r.PathValue("group"), body)
	if err != nil {
		return err
	}
	for _, warning := range body.Warnings(changes) {
		httpd.Warn(w, warning)
	}
	return httpd.Respond(w, map[string]any{"positions": httpd.OrEmpty(changes)}, nil)
}

// readSeekPartition applies a partition given in the query. Ignoring it would seek all partitions.
func readSeekPartition(q url.Values, seek *topology.SeekRequest) error {
	for _, value := range q["partition"] {
		n, err := strconv.ParseUint(value, 10, 31)
		p := topology.Partition(n)
		if err != nil || seek.Partition != nil && *seek.Partition != p {
			return fmt.Errorf("%w partition %.40q: must be a single partition number, the same in the query and the body", topology.ErrInvalid, value)
		}
		seek.Partition = &p
	}
	return nil
}

func (a *API) deleteGroupTopic(w http.ResponseWriter, r *http.Request) error {
	err := a.Groups.DeleteGroupTopic(r.Context(), httpd.CallerOf(r), r.PathValue("group"), r.PathValue("topic"))
	return httpd.NoContent(w, err)
}

func (a *API) patchGroup(w http.ResponseWriter, r *http.Request) error {
	body, release, err := httpd.ReadBody(w, r, maxBody)
	if err != nil {
		return err
	}
	defer release()
	fields, err := httpd.ParseFields(body)
	if errors.Is(err, requestjson.ErrDuplicate) { // UpdateGroup reports any other mistake
		return core.Invalid("body: %w", err)
	}
	if err := fields.RequireUnits("retryDelay", "retryDelayMax"); err != nil {
		return err
	}
	settings, err := a.Groups.UpdateGroup(r.Context(), httpd.CallerOf(r), r.PathValue("group"), body)
	return httpd.Respond(w, settings, err)
}

func (a *API) redeliver(w http.ResponseWriter, r *http.Request) error {
	body := topology.RedeliverRequest{Partition: -1, Offset: -1} // both are required
	if err := httpd.ReadJSON(w, r, maxBody, &body); err != nil {
		return err
	}
	return httpd.NoContent(w, a.Groups.Redeliver(r.Context(), httpd.CallerOf(r), r.PathValue("group"), body))
}
