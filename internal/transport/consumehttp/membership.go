package consumehttp

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/units"
)

// ackModeHeader confirms the ack mode of a registration. A broker that predates ackMode ignores
// the parameter and omits this header.
const ackModeHeader = "Skein-Ack-Mode"

func (a *API) handleJoin(w http.ResponseWriter, r *http.Request, q url.Values) error {
	reg, err := readRegistration(w, r, q)
	if err != nil {
		return err
	}
	known, err := a.cfg.Groups.Join(r.Context(), httpd.CallerOf(r), reg)
	if err != nil {
		return err
	}
	mode, text := implicitMode, "OK"
	if reg.Explicit {
		mode = explicitMode
	}
	if known && reg.Conn == nil {
		text = "Already registered"
	}
	w.Header().Set(ackModeHeader, mode)
	writeText(w, text)
	return nil
}

// handleHeartbeat resets the consumer's idle timer. It neither commits nor releases records.
func (a *API) handleHeartbeat(w http.ResponseWriter, r *http.Request, q url.Values) error {
	assignment, err := a.cfg.Groups.Heartbeat(r.Context(), httpd.CallerOf(r), consumerOf(r, q))
	if err != nil {
		return err
	}
	w.Header().Set(assignmentHeader, strconv.FormatUint(assignment, 16))
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// registerBody is the JSON form of a registration.
type registerBody struct {
	ID         string     `json:"id"`
	ConsumerID string     `json:"consumerId"` // alias of id
	Group      string     `json:"group"`
	GroupID    string     `json:"groupId"` // alias of group
	Topics     []string   `json:"topics"`
	OnNewGroup jsonPolicy `json:"onNewGroup"`
	From       jsonPolicy `json:"from"` // alias of onNewGroup
	AckMode    string     `json:"ackMode"`
}

// jsonPolicy is a policy in a JSON body: a name, or 0 for latest and 1 for earliest.
type jsonPolicy struct{ core.ResetPolicy }

// UnmarshalJSON implements json.Unmarshaler.
func (p *jsonPolicy) UnmarshalJSON(b []byte) (err error) {
	var name string
	if json.Unmarshal(b, &name) == nil {
		p.ResetPolicy, err = parsePolicy(name)
		return err
	}
	var number topology.OffsetResetPolicy
	if err := json.Unmarshal(b, &number); err != nil {
		return err
	}
	var ok bool
	if p.ResetPolicy, ok = policyOf(number); !ok {
		return invalidPolicy(string(b))
	}
	return nil
}

// readRegistration parses a registration. The id, group and topics come from the query if it names
// a consumer, and otherwise from the JSON body. Options may be in either place. Only a JSON
// registration in implicit mode is bound to its connection.
func readRegistration(w http.ResponseWriter, r *http.Request, q url.Values) (core.JoinRequest, error) {
	raw, release, err := httpd.ReadBody(w, r, maxBodyBytes)
	if err != nil {
		return core.JoinRequest{}, err
	}
	defer release()

	var body registerBody
	text, err := units.DecodeText(raw)
	if err == nil {
		err = json.Unmarshal(text, &body)
	}
	reg := core.JoinRequest{ID: consumerID(q), Group: cmp.Or(q.Get("group"), q.Get("groupId")), Topics: q["topic"]}
	byQuery := reg.ID != "" || len(raw) == 0 && (q.Has("topic") || q.Has("group"))
	switch {
	case errors.Is(err, core.ErrResetPolicy):
		return core.JoinRequest{}, err
	case byQuery: // needs no body
	case err != nil:
		return core.JoinRequest{}, core.ErrJoinPayload.WithHint("%v; %s", err, core.RegisterUsage)
	default:
		reg = core.JoinRequest{ID: cmp.Or(body.ID, body.ConsumerID), Group: cmp.Or(body.Group, body.GroupID), Topics: body.Topics}
	}
	if err := parseOptions(&reg, q, &body); err != nil {
		return core.JoinRequest{}, err
	}
	if !byQuery && !reg.Explicit {
		reg.Client = forwardedClient(r)
		warnIfProxied(w, r)
		if reg.Conn = httpd.CallerOf(r).Conn; reg.Conn == nil {
			return core.JoinRequest{}, errors.New("a request without a connection cannot register its connection")
		}
	}
	return reg, nil
}

// parseOptions sets the optional fields of r. The query takes precedence over the body.
func parseOptions(r *core.JoinRequest, q url.Values, body *registerBody) (err error) {
	if r.Policy, err = parsePolicy(cmp.Or(q.Get("onNewGroup"), q.Get("from"))); err != nil {
		return err
	}
	r.Policy = cmp.Or(r.Policy, body.OnNewGroup.ResetPolicy, body.From.ResetPolicy)
	if r.Explicit, err = parseAckMode(cmp.Or(q.Get("ackMode"), body.AckMode)); err != nil {
		return err
	}
	if v := q.Get("idleTimeout"); v != "" {
		r.IdleTimeout, err = httpd.ParseWait(v)
	}
	return err
}

// Values of the ackMode parameter.
const (
	implicitMode = "implicit"
	explicitMode = "explicit"
)

// parseAckMode reports whether an ackMode value selects explicit mode. The default is implicit.
func parseAckMode(v string) (explicit bool, err error) {
	mode, err := units.ParseEnum(cmp.Or(v, implicitMode), explicitMode, implicitMode)
	if err != nil {
		return false, fmt.Errorf("%w ackMode %.64q: must be explicit or implicit", topology.ErrInvalid, v)
	}
	return mode == explicitMode, nil
}

// parsePolicy parses the name of a policy, ignoring case.
func parsePolicy(name string) (core.ResetPolicy, error) {
	if name == "" {
		return core.ResetDefault, nil
	}
	switch v, err := units.ParseEnum(name, units.Earliest, units.Latest); {
	case err != nil:
		return 0, invalidPolicy(name)
	case v == units.Earliest:
		return core.ResetEarliest, nil
	}
	return core.ResetLatest, nil
}

func invalidPolicy(value string) error {
	return core.ErrResetPolicy.WithHint("onNewGroup (or from) is %.64q: must be earliest or latest; to start at an offset or a time, seek the group", value)
}

// policyOf is the policy of the number in the JSON form.
func policyOf(p topology.OffsetResetPolicy) (core.ResetPolicy, bool) {
	switch p {
	case topology.StartFromLatest:
		return core.ResetLatest, true
	case topology.StartFromEarliest:
		return core.ResetEarliest, true
	}
	return 0, false
}

func (a *API) handleLeave(w http.ResponseWriter, r *http.Request, q url.Values) error {
	ack, err := parseAck(q)
	if err != nil {
		return err
	}
	commit, err := parseBool(q, "commit", true)
	if err != nil {
		return err
	}
	done, err := a.cfg.Groups.Leave(r.Context(), httpd.CallerOf(r), consumerOf(r, q), commit, ack)
	if err != nil {
		return err
	}
	if done != "" {
		w.Header().Set(ackHeader, string(done))
	}
	writeText(w, "OK")
	return nil
}

func writeText(w http.ResponseWriter, text string) {
	httpd.WriteText(w, http.StatusOK, "text/html; charset=utf-8", text)
}
