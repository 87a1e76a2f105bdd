package adminhttp

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) cluster(w http.ResponseWriter, r *http.Request) error {
	checkList, err := units.ParseBool(cmp.Or(r.URL.Query().Get("checkList"), "false"))
	if err != nil {
		return core.Invalid("checkList: %v", err)
	}
	var response struct {
		core.ClusterInfo
		StaleList string `json:"staleList,omitempty"`
	}
	if checkList { // first, so that the description is at least as new as the checked list
		stale := a.CheckBrokerList(r.Context())
		if stale != nil {
			response.StaleList = stale.Error()
		}
	}
	response.ClusterInfo, err = a.Metadata.DescribeCluster(r.Context(), httpd.CallerOf(r))
	return httpd.Respond(w, response, err)
}

func (a *API) setRepairRate(w http.ResponseWriter, r *http.Request) error {
	var body struct {
		BytesPerSecond *int64 `json:"bytesPerSecond"`
	}
	if err := httpd.ReadJSON(w, r, maxBody, &body); err != nil {
		return err
	}
	if body.BytesPerSecond == nil {
		return fmt.Errorf("%w body: bytesPerSecond is required", topology.ErrInvalid)
	}
	change, err := a.Cluster.SetRepairRate(r.Context(), httpd.CallerOf(r), *body.BytesPerSecond)
	return httpd.Respond(w, change, err)
}

func (a *API) recover(w http.ResponseWriter, r *http.Request) error {
	var body struct {
		Lost   []topology.Replica `json:"lost"`
		Margin topology.Offset    `json:"margin"`
	}
	if err := httpd.ReadJSON(w, r, maxBody, &body); err != nil {
		return err
	}
	if len(body.Lost) == 0 {
		return fmt.Errorf(`%w body: no disk is named; expected {"lost":[{"ordinal":1,"disk":"ID"}]}, as listed under "replicas" by GET /v1/cluster`, topology.ErrInvalid)
	}
	done, err := a.Cluster.Recover(r.Context(), httpd.CallerOf(r), body.Lost, body.Margin)
	return httpd.Respond(w, map[string]any{"ranges": httpd.OrEmpty(done.Ranges), "gone": httpd.OrEmpty(done.Gone)}, err)
}

func (a *API) generations(w http.ResponseWriter, r *http.Request) error {
	at, err := tokenOf(r.URL.Query())
	if err != nil {
		return err
	}
	list, err := a.Metadata.Generations(r.Context(), httpd.CallerOf(r), at)
	return httpd.Respond(w, list, err)
}

// tokenOf reads ?token= or ?key=; neither means the whole ring.
func tokenOf(q url.Values) (*token.Token, error) {
	text, key := q.Get("token"), q.Get("key")
	switch {
	case text != "" && key != "":
		return nil, fmt.Errorf("%w query: give either token or key, not both", topology.ErrInvalid)
	case key != "":
		if err := topology.CheckName("key", key); err != nil {
			return nil, err
		}
		return new(token.OfString(key)), nil
	case text != "":
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%w token: %q; must be a 64-bit integer", topology.ErrInvalid, text)
		}
		return new(token.Token(n)), nil
	}
	return nil, nil
}
