package laghttp

import (
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/transport/httpd"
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
	if kind := r.PathValue("kind"); slices.Contains(kinds, kind) {
		a.ok(w, r, "module list returned", envelope{"coordinator": kind, "modules": sortedKeys(a.cfg.Modules[kind])})
	} else {
		unknownPath(w, r)
	}
}

func (a *API) describeModule(w http.ResponseWriter, r *http.Request) {
	if kind := r.PathValue("kind"); slices.Contains(kinds, kind) {
		a.module(w, r, kind, r.PathValue("name"))
	} else {
		unknownPath(w, r)
	}
}

// module responds with the settings of one module.
func (a *API) module(w http.ResponseWriter, r *http.Request, kind, name string) {
	if module, ok := a.cfg.Modules[kind][name]; ok {
		a.ok(w, r, kind+" module detail returned", envelope{"module": module})
	} else {
		a.refuse(w, r, http.StatusNotFound, kind+" module not found")
	}
}

func (a *API) level(w http.ResponseWriter, r *http.Request) {
	a.ok(w, r, "log level returned", envelope{"level": zerolog.GlobalLevel().String()})
}

// levelAliases are the other names that Burrow accepts for log levels.
var levelAliases = map[string]string{"trace": "debug", "warning": "warn"}

// maxLevelBody bounds the body of a request that sets the log level.
const maxLevelBody = 4 << 10

func (a *API) setLevel(w http.ResponseWriter, r *http.Request) {
	var first json.RawMessage // as in Burrow, whatever follows it is ignored
	if json.NewDecoder(io.LimitReader(r.Body, maxLevelBody)).Decode(&first) != nil {
		a.refuse(w, r, http.StatusBadRequest, "could not decode message body")
		return
	}
	var body struct{ Level string }
	if err := requestjson.Unmarshal(first, &body); err != nil {
		a.refuse(w, r, http.StatusBadRequest, "could not decode message body: "+err.Error())
		return
	}
	name := strings.ToLower(body.Level)
	level, err := zerolog.ParseLevel(cmp.Or(levelAliases[name], name))
	if err != nil || name == "" {
		a.refuse(w, r, http.StatusNotFound, "unknown log level")
		return
	}
	zerolog.SetGlobalLevel(level)
	a.ok(w, r, "set log level", envelope{})
}
