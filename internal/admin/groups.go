package admin

import (
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/units"
)

func (a *Admin) listGroups(w http.ResponseWriter, r *http.Request) {
	list := a.cfg.Groups.Groups(r.Context())
	if list == nil {
		list = []topology.GroupSummary{}
	}
	httpd.WriteJSON(w, http.StatusOK, map[string]any{"groups": list})
}

func (a *Admin) describeGroup(w http.ResponseWriter, r *http.Request) error {
	name, err := groupName(r)
	if err != nil {
		return err
	}
	g, ok := a.cfg.Groups.Group(r.Context(), name)
	if !ok {
		return fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name)
	}
	if g.Members == nil {
		g.Members = []topology.GroupMember{}
	}
	if g.Partitions == nil {
		g.Partitions = []topology.GroupPartition{}
	}
	httpd.WriteJSON(w, http.StatusOK, g)
	return nil
}

func (a *Admin) seekGroup(w http.ResponseWriter, r *http.Request) error {
	name, err := groupName(r)
	if err != nil {
		return err
	}
	for param := range r.URL.Query() { // ignoring it would execute the seek
		if _, err := units.ParseEnum(param, "dryRun"); err == nil {
			return fmt.Errorf(`%w query parameter %q: set "dryRun": true in the body`, topology.ErrInvalid, param)
		}
	}
	var body topology.SeekRequest
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	changes, err := a.cfg.Groups.Seek(r.Context(), name, body)
	if err != nil {
		return err
	}
	for _, warning := range body.Warnings(changes) {
		httpd.Warn(w, warning)
	}
	if changes == nil {
		changes = []topology.PositionChange{}
	}
	httpd.WriteJSON(w, http.StatusOK, map[string]any{"positions": changes})
	return nil
}

func (a *Admin) deleteGroup(w http.ResponseWriter, r *http.Request) error {
	name, err := groupName(r)
	if err != nil {
		return err
	}
	if err := a.cfg.Groups.DeleteGroup(r.Context(), name); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (a *Admin) groupSettings(w http.ResponseWriter, r *http.Request) error {
	name, err := groupName(r)
	if err != nil {
		return err
	}
	settings, err := a.cfg.Groups.GroupSettings(r.Context(), name)
	if err != nil {
		return err
	}
	httpd.WriteJSON(w, http.StatusOK, settings)
	return nil
}

func (a *Admin) patchGroup(w http.ResponseWriter, r *http.Request) error {
	name, err := groupName(r)
	if err != nil {
		return err
	}
	body, release, err := httpd.ReadBody(w, r, maxBody)
	if err != nil {
		return err
	}
	defer release()
	settings, err := a.cfg.Groups.PatchGroup(r.Context(), name, body)
	if err != nil {
		return err
	}
	httpd.WriteJSON(w, http.StatusOK, settings)
	return nil
}

func (a *Admin) redeliver(w http.ResponseWriter, r *http.Request) error {
	name, err := groupName(r)
	if err != nil {
		return err
	}
	body := topology.RedeliverRequest{Partition: -1, Offset: -1} // which are to be named
	if err := readJSON(w, r, &body); err != nil {
		return err
	}
	if err := a.cfg.Groups.Redeliver(r.Context(), name, body); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// groupName is the group of the path.
func groupName(r *http.Request) (string, error) {
	name := r.PathValue("group")
	return name, topology.CheckName("group", name)
}
