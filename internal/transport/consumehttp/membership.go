package consumehttp

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// ackModeHeader confirms the ack mode of a registration. Client libraries check it.
const ackModeHeader = "Skein-Ack-Mode"

func (a *API) handleJoin(w http.ResponseWriter, r *http.Request, q url.Values) error {
	reg, err := a.readRegistration(w, r, q)
	if err != nil {
		return err
	}
	known, err := a.cfg.Groups.Join(r.Context(), httpd.CallerOf(r), reg)
	if err != nil {
		return err
	}
	if limit := a.cfg.MaxIdleTimeout; limit > 0 && reg.IdleTimeout > limit {
		httpd.Warn(w, fmt.Sprintf("idleTimeout %s exceeds consumer-idle-timeout; using %s", units.FormatDuration(reg.IdleTimeout), units.FormatDuration(limit)))
	}
	for _, topic := range reg.Topics {
		httpd.RecordActivity(r, httpd.Activity{Principal: httpd.CallerOf(r).Principal, ClientID: reg.ID, Group: reg.Group, Topic: topic})
	}
	a.warnOfMissingTopics(w, r, reg.Topics)
	mode, text := explicitMode, "OK"
	if a.isImplicit(&reg) {
		mode = implicitMode
	}
	if known && reg.Conn == nil {
		text = "Already registered"
	}
	w.Header().Set(ackModeHeader, mode)
	writeText(w, text)
	return nil
}

// warnOfMissingTopics points out the first topic that may be misspelled. It gives up if the catalog is slow.
func (a *API) warnOfMissingTopics(w http.ResponseWriter, r *http.Request, topics []string) {
	ctx, cancel := context.WithTimeout(r.Context(), 250*time.Millisecond)
	defer cancel()
	for _, topic := range topics {
		if _, err := a.cfg.Fetcher.FindTopic(ctx, httpd.CallerOf(r), topic); errors.Is(err, topology.ErrUnknownTopic) {
			httpd.Warn(w, fmt.Sprintf("topic %q does not exist; the consumer gets its records once it is created", topic))
			return
		}
	}
}

// handleHeartbeat resets the consumer's idle timer. It neither commits nor releases records.
func (a *API) handleHeartbeat(w http.ResponseWriter, r *http.Request, q url.Values) error {
	assignment, err := a.cfg.Groups.Heartbeat(r.Context(), httpd.CallerOf(r), consumerOf(r, q))
	if err != nil {
		return err
	}
	switch err := a.reportBlocked(w, r, consumerOf(r, q)); {
	case errors.Is(err, requestjson.ErrDuplicate):
		return core.Invalid("body: %w", err)
	case err != nil: // a report only informs
		httpd.Warn(w, "the body was ignored: "+err.Error())
	}
	w.Header().Set(assignmentHeader, strconv.FormatUint(assignment, 16))
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// registerBody is the JSON body of a registration.
type registerBody struct {
	ID         string     `json:"id"`
	ConsumerID string     `json:"consumerId"` // alias of id
	Group      string     `json:"group"`
	GroupID    string     `json:"groupId"` // alias of group
	Topics     []string   `json:"topics"`
	OnNewGroup jsonPolicy `json:"onNewGroup"`
	From       jsonPolicy `json:"from"` // alias of onNewGroup
	AckMode    string     `json:"ackMode"`

	idleTimeout string
}

// decode fills b from resolved fields. A singular "topic" may be a name or a list.
func (b *registerBody) decode(fields httpd.Fields) error {
	if topic := fields["topic"]; topic != nil && fields["topics"] == nil {
		if topic[0] == '"' {
			topic = fmt.Appendf(nil, "[%s]", topic)
		}
		fields["topics"] = topic
	}
	b.idleTimeout = fields.Text("idleTimeout")
	text, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, b)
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
	switch number {
	case topology.StartFromLatest:
		p.ResetPolicy = core.ResetLatest
	case topology.StartFromEarliest:
		p.ResetPolicy = core.ResetEarliest
	default:
		return invalidPolicy(string(b))
	}
	return nil
}

// readRegistration parses a registration. The id, group and topics come from the query if it names
// a consumer, and otherwise from the JSON body. Options may be in either place. Only a JSON
// registration in implicit mode is bound to its connection.
func (a *API) readRegistration(w http.ResponseWriter, r *http.Request, q url.Values) (core.JoinRequest, error) {
	raw, release, err := httpd.ReadBody(w, r, maxBodyBytes)
	if err != nil {
		return core.JoinRequest{}, err
	}
	defer release()

	fields, malformed := httpd.ParseFields(raw)
	fields, err = fields.Resolve(w, "id", "consumerId", "group", "groupId", "topics", "topic", "onNewGroup", "from", "ackMode", "idleTimeout")
	if err != nil {
		return core.JoinRequest{}, err
	}
	var body registerBody
	err = cmp.Or(malformed, body.decode(fields))
	inBody := core.JoinRequest{ID: cmp.Or(body.ID, body.ConsumerID), Group: cmp.Or(body.Group, body.GroupID), Topics: body.Topics}
	reg := core.JoinRequest{ID: consumerID(q), Group: cmp.Or(q.Get("group"), q.Get("groupId")), Topics: q["topic"]}
	byQuery := reg.ID != "" || len(raw) == 0 && (q.Has("topic") || q.Has("group"))
	switch {
	case errors.Is(err, core.ErrResetPolicy):
		return core.JoinRequest{}, err
	case byQuery && err != nil && len(raw) > 0:
		err = httpd.NotDecoded(w, err, "malformed body: "+err.Error())
	case byQuery:
		err = checkNotOverridden(w, reg, inBody, "body")
	case err != nil:
		return core.JoinRequest{}, core.ErrJoinPayload.WithHint("%v; %s", err, core.RegisterUsage)
	default:
		err = checkNotOverridden(w, inBody, reg, "query")
		reg = inBody
	}
	if err != nil {
		return core.JoinRequest{}, err
	}
	if err := a.parseOptions(&reg, q, &body); err != nil {
		return core.JoinRequest{}, err
	}
	if !byQuery && a.isImplicit(&reg) {
		reg.Client = forwardedClient(r)
		warnIfProxied(w, r)
		if reg.Conn = httpd.CallerOf(r).Conn; reg.Conn == nil {
			return core.JoinRequest{}, errors.New("a request without a connection cannot register its connection")
		}
	}
	return reg, nil
}

// checkNotOverridden fails if the unused part of a request names another group or other topics.
func checkNotOverridden(w http.ResponseWriter, used, unused core.JoinRequest, place string) error {
	otherGroup := unused.Group != "" && unused.Group != used.Group
	otherTopics := len(unused.Topics) > 0 && !slices.Equal(unused.Topics, used.Topics)
	if otherGroup || otherTopics {
		return httpd.NotUnderstood(w, "the group and topics in the "+place+" belong next to the consumer id")
	}
	return nil
}

// parseOptions sets the optional fields of r. The query takes precedence over the body.
func (a *API) parseOptions(r *core.JoinRequest, q url.Values, body *registerBody) (err error) {
	if r.Policy, err = parsePolicy(cmp.Or(q.Get("onNewGroup"), q.Get("from"))); err != nil {
		return err
	}
	r.Policy = cmp.Or(r.Policy, body.OnNewGroup.ResetPolicy, body.From.ResetPolicy)
	if !a.polar {
		r.Policy = cmp.Or(r.Policy, core.ResetEarliest)
	}
	if r.Explicit, err = parseAckMode(cmp.Or(q.Get("ackMode"), body.AckMode), a.polar); err != nil {
		return err
	}
	if v := cmp.Or(q.Get("idleTimeout"), body.idleTimeout); v != "" {
		r.IdleTimeout, err = httpd.ParseWait(v)
	}
	return err
}

// Values of the ackMode parameter.
const (
	implicitMode = "implicit"
	explicitMode = "explicit"
)

// parseAckMode reports whether an ackMode value asks for explicit mode. An empty value does not.
func parseAckMode(v string, allowsImplicit bool) (explicit bool, err error) {
	if v == "" {
		return false, nil
	}
	mode, err := units.ParseEnum(v, explicitMode, implicitMode)
	switch {
	case err != nil:
		return false, core.Invalid("ackMode %.64q: must be explicit or implicit", v)
	case mode == implicitMode && !allowsImplicit:
		return false, core.Invalid("ackMode %q: only polls on PolarStreams' consumer port, 9252 by default, acknowledge implicitly; omit ackMode and send ack", v)
	}
	return mode == explicitMode, nil
}

// isImplicit reports whether a consumer that registers with r acknowledges implicitly on this port.
func (a *API) isImplicit(r *core.JoinRequest) bool { return a.polar && !r.Explicit }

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

func (a *API) handleLeave(w http.ResponseWriter, r *http.Request, q url.Values) error {
	if err := readBodyOptions(w, r, q, "ack", "commit"); err != nil {
		return err
	}
	ack, err := parseAck(q)
	if err != nil {
		return err
	}
	if err := checkAckID(r, ack.ID); err != nil {
		return err
	}
	commit, err := httpd.ParseBool(q, "commit", true)
	if err != nil {
		return err
	}
	done, err := a.cfg.Groups.Leave(r.Context(), a.callerOf(r), consumerOf(r, q), commit, ack)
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
