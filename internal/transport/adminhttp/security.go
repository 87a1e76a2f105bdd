package adminhttp

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func whoami(w http.ResponseWriter, r *http.Request) error {
	caller := httpd.CallerOf(r)
	var identity struct {
		Principal string   `json:"principal"`
		Groups    []string `json:"groups,omitzero"` // also if a JWT has none
	}
	identity.Principal = cmp.Or(caller.Principal, core.Anonymous)
	if strings.HasPrefix(caller.Principal, core.OIDCPrefix) {
		identity.Groups = append([]string{}, caller.Origin.Groups.Names()...)
	}
	return httpd.Respond(w, identity, nil)
}

// readSecretJSON is httpd.ReadJSON for a body with a secret, which most errors could quote. It describes
// the expected fields instead.
func readSecretJSON(w http.ResponseWriter, r *http.Request, v any, fields string) error {
	body, release, err := httpd.ReadBody(w, r, maxBody)
	if err != nil {
		return err
	}
	defer release()
	err = httpd.DecodeJSON(body, v)
	if err != nil && !errors.Is(err, requestjson.ErrDuplicate) {
		return core.Invalid("body: expected a JSON object with %s", fields)
	}
	return err
}

func (a *API) putUser(w http.ResponseWriter, r *http.Request) error {
	var body struct {
		Password string `json:"password"`
	}
	if err := readSecretJSON(w, r, &body, `only the string "password"`); err != nil {
		return err
	}
	return httpd.NoContent(w, a.Security.PutUser(r.Context(), httpd.CallerOf(r), r.PathValue("user"), body.Password))
}

func (a *API) createToken(w http.ResponseWriter, r *http.Request) (err error) {
	var body struct {
		User        string `json:"user"`
		Description string `json:"description"`
		TTL         string `json:"ttl"`
		SQS         bool   `json:"sqs"`

		// These are raw so that null, as from an unset variable, does not ask for an unlimited token.
		Topic json.RawMessage `json:"topic"`
		Key   json.RawMessage `json:"key"`
	}
	if err := httpd.ReadJSON(w, r, maxBody, &body); err != nil {
		return err
	}
	var ttl time.Duration
	if body.TTL != "" {
		if ttl, err = units.ParseDuration(body.TTL); err != nil || ttl <= 0 {
			return fmt.Errorf("%w ttl %q: must be a positive duration, such as 12h or 30d", topology.ErrInvalid, body.TTL)
		}
	}
	if body.Topic != nil || body.Key != nil {
		if body.User != "" || body.Description != "" || body.SQS {
			return core.Invalid("body: a feed token has only topic, key and ttl")
		}
		return a.createFeedToken(w, r, body.Topic, body.Key, ttl)
	}
	caller := httpd.CallerOf(r)
	user := strings.TrimPrefix(cmp.Or(body.User, caller.Principal), "User:")
	var created struct {
		core.TokenInfo
		core.SQSKey
		Secret string `json:"secret,omitempty"`
	}
	if body.SQS {
		created.TokenInfo, created.SQSKey, err = a.Security.CreateSQSKey(r.Context(), caller, user, body.Description, ttl)
	} else {
		created.TokenInfo, created.Secret, err = a.Security.CreateToken(r.Context(), caller, user, body.Description, ttl)
	}
	return respondWithSecret(w, created, err)
}

func (a *API) createFeedToken(w http.ResponseWriter, r *http.Request, topic, key json.RawMessage, ttl time.Duration) error {
	var scope core.FeedScope
	err := cmp.Or(json.Unmarshal(topic, &scope.Topic), json.Unmarshal(key, &scope.Key))
	if err != nil || scope.Topic == "" || scope.Key == "" {
		return core.Invalid("body: a feed token needs both topic and key, as strings that are not empty")
	}
	created, err := a.Security.CreateFeedToken(r.Context(), httpd.CallerOf(r), scope, ttl)
	return respondWithSecret(w, created, err)
}

func respondWithSecret(w http.ResponseWriter, created any, err error) error {
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	httpd.WriteJSON(w, http.StatusCreated, created)
	return nil
}

func (a *API) importToken(w http.ResponseWriter, r *http.Request) error {
	const fields = `"user", an RFC 3339 time in "expires", and either "secret" or "accessKeyId" and "secretAccessKey"; ` +
		`only "description" and "dryRun" may be added`
	var body core.TokenImport
	if err := readSecretJSON(w, r, &body, fields); err != nil {
		return err
	}
	body.User = strings.TrimPrefix(body.User, "User:")
	info, err := a.Security.ImportToken(r.Context(), httpd.CallerOf(r), body)
	return httpd.Respond(w, info, err)
}

type aclList struct {
	ACLs []core.ACL `json:"acls"`
}

func (a *API) addACLs(w http.ResponseWriter, r *http.Request, body aclList) error {
	return httpd.NoContent(w, a.Security.AddACLs(r.Context(), httpd.CallerOf(r), body.ACLs))
}

func (a *API) removeACLs(w http.ResponseWriter, r *http.Request, body aclList) error {
	return httpd.NoContent(w, a.Security.RemoveACLs(r.Context(), httpd.CallerOf(r), body.ACLs))
}

func (a *API) putQuota(w http.ResponseWriter, r *http.Request, q core.Quota) error {
	return httpd.NoContent(w, a.Security.PutQuota(r.Context(), httpd.CallerOf(r), q))
}

func (a *API) approveAccounts(w http.ResponseWriter, r *http.Request) error {
	return httpd.NoContent(w, a.Security.ApproveAccounts(r.Context(), httpd.CallerOf(r)))
}
