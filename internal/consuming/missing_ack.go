package consuming

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// A poll without an ack commits nothing (D4). If it simply released the open response, a consumer that
// never sends an ack would get the same records forever. It is therefore rejected while the consumer
// has unsettled records, and is otherwise served like ack=none.
//
// A response that is open at its leader has not always been sent: a proxy drops all but one branch of
// a poll. Only the broker that sent a response to the client knows that it did, so the check combines
// the reports of all brokers. A missing report can only lead to a redelivery.

var (
	errBarePoll = core.Invalid("poll: the previous response is not acknowledged; " +
		"pass its Skein-Poll-Id as ack once its records are processed, or ack=none to receive them again")
	errBareCommit = core.Invalid("commit: pass the Skein-Poll-Id as ack, or a body with positions")
	errBareNack   = core.Invalid("nack: pass the Skein-Poll-Id as ack, or a body with records")
)

// openResponses is one broker's report on the responses to a consumer.
type openResponses struct {
	Unsettled []string `json:"unsettled,omitempty"` // poll ids of local responses with unsettled records
	Sent      []string `json:"sent,omitempty"`      // poll ids of responses that this broker sent to the client
}

// lacksAck reports whether a request has no ack and is not in implicit mode (D4).
func (ses *session) lacksAck(ctx context.Context, a core.Ack) bool {
	return a.Kind == core.AckLast && !ses.acksImplicitly(ctx)
}

// checkBarePoll returns errBarePoll if the consumer was sent records that it has not settled. A local
// poll concerns only the responses of this broker.
func (ar *ackRouter) checkBarePoll(ctx context.Context, ses *session, local bool) error {
	all := ses.reportOpen()
	if !local && ses.conn == nil {
		ctx, cancel := context.WithTimeout(ctx, ar.cluster.PeerTimeout)
		defer cancel()
		healthy, _ := ar.cluster.LiveByHealth()
		for _, report := range ar.calls.open.AtEach(ctx, healthy, ses.key()) {
			all.Unsettled = append(all.Unsettled, report.Value.Unsettled...)
			all.Sent = append(all.Sent, report.Value.Sent...)
		}
	}
	for _, id := range all.Sent {
		if slices.Contains(all.Unsettled, id) {
			return errBarePoll
		}
	}
	return nil
}

func (ar *ackRouter) handleOpen(_ context.Context, key consumerKey) (openResponses, error) {
	ses, err := ar.members.find(key, nil)
	if err != nil {
		return openResponses{}, nil
	}
	return ses.reportOpen(), nil
}

// reportOpen omits the responses from before the last registration, because a restarted consumer has
// nothing to acknowledge.
func (ses *session) reportOpen() (report openResponses) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.relayed != nil {
		report.Sent = append(report.Sent, ses.relayed.ID)
	}
	for _, r := range ses.deliveries.Responses() {
		if ses.deliveries.PredatesRegistration(r) {
			continue
		}
		if !r.Proxied {
			report.Sent = append(report.Sent, r.ID)
		}
		if r.NeedsAck() {
			report.Unsettled = append(report.Unsettled, r.ID)
		}
	}
	return report
}
