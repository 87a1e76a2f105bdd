package proxy

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core"
)

// A poll without an ack commits nothing (D4). If it simply released the open response, a consumer that
// never sends an ack would get the same records forever. It is therefore rejected while the consumer
// has unsettled records, and is otherwise served like ack=none.
//
// A response that is open at its leader has not always been sent: a proxy drops all but one branch of
// a poll. Only the broker that sent a response to the client knows that it did, so the check combines
// the reports of all brokers. A missing report can only lead to a redelivery.

var errBarePoll = core.Invalid("poll: the previous response is not acknowledged; " +
	"pass its Skein-Poll-Id as ack once its records are processed, or ack=none to receive them again")

// openResponses is one broker's report on the responses to a consumer.
type openResponses struct {
	Unsettled []string `json:"unsettled,omitempty"` // poll ids of local responses with unsettled records
	Sent      []string `json:"sent,omitempty"`      // poll ids of responses that this broker sent to the client
}

// CheckBarePoll returns errBarePoll if the consumer was sent records that it has not settled. A local
// poll concerns only the responses of this broker.
func (ar *Acks) CheckBarePoll(ctx context.Context, ses *RoutedSession, local bool) error {
	all := ses.reportOpen()
	if !local && ses.Conn == nil {
		ctx, cancel := context.WithTimeout(ctx, ar.cfg.Cluster.PeerTimeout)
		defer cancel()
		healthy, _ := ar.cfg.Cluster.LiveByHealth()
		for _, report := range ar.openCall.AtEach(ctx, healthy, ses.Key()) {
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

func (ar *Acks) handleOpen(_ context.Context, key members.Key) (openResponses, error) {
	found, err := ar.table.Find(key, nil)
	if err != nil {
		return openResponses{}, nil
	}
	ses := SessionOf(found)
	return ses.reportOpen(), nil
}

// reportOpen omits the responses from before the last registration, because a restarted consumer has
// nothing to acknowledge.
func (ses *RoutedSession) reportOpen() (report openResponses) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	if ses.Relayed != nil {
		report.Sent = append(report.Sent, ses.Relayed.ID)
	}
	for _, r := range ses.Deliveries.Responses() {
		if ses.Deliveries.PredatesRegistration(r) {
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
