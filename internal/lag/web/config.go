package web

import (
	"encoding/json"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// kinds are the kinds of modules that /v3/config knows.
var kinds = []string{"storage", "evaluator", "cluster", "consumer", "notifier"}

func sortedKeys[V any](m map[string]V) []string { return httpd.OrEmpty(slices.Sorted(maps.Keys(m))) }

func (a *API) mainConfig(w http.ResponseWriter, r *http.Request) {
	members := envelope{}
	maps.Copy(members, a.cfg.Main)
	a.ok(w, r, "main config returned", members)
}

func (a *API) listModules(w http.ResponseWriter, r *http.Request) {
	kind := r.PathValue("kind")
	if !slices.Contains(kinds, kind) {
		unknownPath(w, r)
		return
	}
	a.ok(w, r, "module list returned", envelope{"coordinator": kind, "modules": sortedKeys(a.cfg.Modules[kind])})
}

func (a *API) describeModule(w http.ResponseWriter, r *http.Request) {
	kind := r.PathValue("kind")
	if !slices.Contains(kinds, kind) {
		unknownPath(w, r)
		return
	}
	module, ok := a.cfg.Modules[kind][r.PathValue("name")]
	if !ok {
		a.refuse(w, r, http.StatusNotFound, kind+" module not found")
		return
	}
	a.ok(w, r, kind+" module detail returned", envelope{"module": module})
}

func (a *API) level(w http.ResponseWriter, r *http.Request) {
	a.ok(w, r, "log level returned", envelope{"level": a.cfg.Level()})
}

// maxLevelBody bounds the body of a request that sets the log level.
const maxLevelBody = 4 << 10

func (a *API) setLevel(w http.ResponseWriter, r *http.Request) {
	var body struct{ Level string }
	if json.NewDecoder(io.LimitReader(r.Body, maxLevelBody)).Decode(&body) != nil {
		a.refuse(w, r, http.StatusBadRequest, "could not decode message body")
		return
	}
	level := strings.ToLower(body.Level)
	switch level {
	case "trace":
		level = "debug"
	case "warning":
		level = "warn"
	}
	if !a.cfg.SetLevel(level) {
		a.refuse(w, r, http.StatusNotFound, "unknown log level")
		return
	}
	a.ok(w, r, "set log level", nil)
}
