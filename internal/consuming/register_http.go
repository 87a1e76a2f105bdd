package consuming

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/units"
)

// ackModeHeader confirms the ack mode of a registration. A broker that predates ackMode ignores
// the parameter and omits this header.
const ackModeHeader = "Skein-Ack-Mode"

const registerUsage = `register with ?consumerId=ID&group=GROUP&topic=TOPIC&ackMode=explicit, ` +
	`or with the body {"id":"ID","group":"GROUP","topics":["TOPIC"],"ackMode":"explicit"}`

func (s *Service) handleRegister(w http.ResponseWriter, r *http.Request) {
	reg, err := readRegistration(w, r)
	if err != nil {
		refuse(w, err)
		return
	}
	known, err := s.register(r.Context(), reg)
	if err != nil {
		refuse(w, err)
		return
	}
	mode, text := implicitMode, "OK"
	if reg.explicit {
		mode = explicitMode
	}
	if known && reg.conn == nil {
		text = "Already registered"
	}
	w.Header().Set(ackModeHeader, mode)
	writeText(w, text)
}

// handleHeartbeat resets the consumer's idle timer. It neither commits nor releases records.
func (s *Service) handleHeartbeat(w http.ResponseWriter, r *http.Request) {
	q, err := parseQuery(r)
	if err != nil {
		refuse(w, err)
		return
	}
	ses, leave, err := s.session(r, q)
	if err != nil {
		refuse(w, err)
		return
	}
	defer leave()
	s.setAssignment(w.Header(), ses)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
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
type jsonPolicy struct{ policy }

// UnmarshalJSON implements json.Unmarshaler.
func (p *jsonPolicy) UnmarshalJSON(b []byte) (err error) {
	var name string
	if json.Unmarshal(b, &name) == nil {
		p.policy, err = parsePolicy(name)
		return err
	}
	var number topology.OffsetResetPolicy
	if err := json.Unmarshal(b, &number); err != nil {
		return err
	}
	var ok bool
	if p.policy, ok = policyOf(number); !ok {
		return invalidPolicy(string(b))
	}
	return nil
}

// readRegistration parses a registration. The id, group and topics come from the query if it names
// a consumer, and otherwise from the JSON body. Options may be in either place. Only a JSON
// registration in implicit mode is bound to its connection.
func readRegistration(w http.ResponseWriter, r *http.Request) (registration, error) {
	q, err := parseQuery(r)
	if err != nil {
		return registration{}, err
	}
	raw, release, err := httpd.ReadBody(w, r, registerLimit)
	if err != nil {
		return registration{}, err
	}
	defer release()

	var body registerBody
	text, err := units.DecodeText(raw)
	if err == nil {
		err = json.Unmarshal(text, &body)
	}
	reg := registration{id: consumerID(q), group: cmp.Or(q.Get("group"), q.Get("groupId")), topics: q["topic"]}
	byQuery := reg.id != "" || len(raw) == 0 && (q.Has("topic") || q.Has("group"))
	switch {
	case errors.Is(err, errPolicy):
		return registration{}, err
	case byQuery: // needs no body
	case err != nil:
		return registration{}, errPayload.withHint("%v; %s", err, registerUsage)
	default:
		reg = registration{id: cmp.Or(body.ID, body.ConsumerID), group: cmp.Or(body.Group, body.GroupID), topics: body.Topics}
	}
	if err := reg.parseOptions(q, &body); err != nil {
		return registration{}, err
	}
	if !byQuery && !reg.explicit {
		reg.client = forwardedClient(r)
		warnIfProxied(w, r)
		if reg.conn = httpd.ConnOf(r.Context()); reg.conn == nil {
			return registration{}, errors.New("a request without a connection cannot register its connection")
		}
	}
	return reg, nil
}

// parseOptions sets the optional fields of r. The query takes precedence over the body.
func (r *registration) parseOptions(q url.Values, body *registerBody) (err error) {
	if r.policy, err = parsePolicy(cmp.Or(q.Get("onNewGroup"), q.Get("from"))); err != nil {
		return err
	}
	r.policy = cmp.Or(r.policy, body.OnNewGroup.policy, body.From.policy)
	if r.explicit, err = parseAckMode(cmp.Or(q.Get("ackMode"), body.AckMode)); err != nil {
		return err
	}
	if v := q.Get("idleTimeout"); v != "" {
		r.idle, err = httpd.ParseWait(v)
	}
	return err
}
